import Base
import Calls
import ChannelMessages
import Codec
import Queue

/// The real engines of a queue, its workers and its callers. The log commits at once, and the network has no delay.
final class RolloutBench {
  final class Worker {
    let config: QueueConfig
    var engine: WorkerEngine
    fileprivate var stream: UInt64 = 0

    fileprivate init(id: UInt64, _ config: QueueConfig) {
      self.config = config
      engine = WorkerEngine(QueueWorld.name, id: id, leaseMilliseconds: 1_000, slots: 2)
    }
  }

  final class Caller {
    let tenant: String
    var engine: CallerEngine
    /// 0: it has none.
    fileprivate(set) var stream: UInt64 = 0

    fileprivate init(id: UInt64, tenant: String) {
      self.tenant = tenant
      engine = CallerEngine(QueueWorld.name, id: id, share: id)
    }
  }

  private(set) var now = Now(monotonic: .zero + .seconds(1), wall: .zero + .seconds(1_800_000_000))
  private(set) var queue: QueueEngine
  private(set) var workers: [Worker] = []
  /// This caller does not renew its lease.
  var silent: Caller?
  private var callers: [Caller] = []
  private var log = SimLog()
  /// The rows of the log's first entries, which are decoded when they are needed.
  private var rows: [QueueCall?] = []
  private var lastID: UInt64 = 0
  private let fault: QueueFault?

  init(fault: QueueFault?) {
    self.fault = fault
    queue = QueueEngine(QueueWorld.name, firstLease: 0, at: now, fault: fault)
  }

  /// The call as the log has it.
  func row(_ id: [UInt8]) -> QueueCall? {
    for (_, bytes) in log.entries[rows.count...] {
      rows.append(bytes.isEmpty ? nil : (try? QueueEntry(decoding: bytes))?.call)
    }
    return rows.last { $0?.id == id } ?? nil
  }

  func startWorker(_ config: QueueConfig) -> Worker {
    let worker = Worker(id: nextID(), config)
    workers.append(worker)
    connect(worker)
    return worker
  }

  func startCaller(of tenant: String) -> Caller {
    let caller = Caller(id: nextID(), tenant: tenant)
    callers.append(caller)
    connect(caller)
    return caller
  }

  func kill(_ worker: Worker) {
    workers.removeAll { $0 === worker }
    queue.detach(worker.stream, at: now)
  }

  private func connect(_ caller: Caller) {
    caller.stream = nextID()
    caller.engine.receiveOpened()
    flush()
  }

  func disconnect(_ caller: Caller) {
    queue.detach(exchange(&caller.stream, with: 0), at: now)
    caller.engine.receiveClosed()
  }

  /// Gives the log to a new owner. `lost`: the id of a call whose entries are missing, as after a restore.
  func failOver(losing lost: [UInt8]? = nil) {
    if let lost, row(lost) != nil {
      log = SimLog(zip(log.entries, rows).filter { $1?.id != lost }.map(\.0))
      rows.removeAll { $0?.id == lost }
    }
    queue = QueueEngine(queue.name, firstLease: nextID() << 20, at: now, fault: fault)
    queue.load(log.sequences, at: now)
    while !queue.isLoaded {
      exchange(&queue.effects, with: []).forEach(run)
      queue.work(at: now)
    }
    for worker in workers { connect(worker) }
    for caller in callers where caller.stream != 0 { connect(caller) }
  }

  func tick() {
    let step = Interval.milliseconds(Limits.queueTickMilliseconds)
    now = Now(monotonic: now.monotonic + step, wall: now.wall + step)
    for worker in workers { worker.engine.receiveTick(at: now.monotonic) }
    for caller in callers where caller !== silent && now.monotonic.nanoseconds % 1_000_000_000 == 0
    { caller.engine.ping() }
    queue.receiveTick(at: now)
    flush()
  }

  /// Carries messages until no engine has any.
  func flush() {
    while true {
      for worker in workers {
        worker.engine.flush(at: now.monotonic)
        send(&worker.engine.channel.outbox, on: worker.stream, as: queue.name.tenant)
      }
      for caller in callers {
        caller.engine.flush(at: now.monotonic)
        send(&caller.engine.channel.outbox, on: caller.stream, as: caller.tenant)
      }
      if queue.hasWork { queue.work(at: now) }
      queue.advance(at: now)
      if queue.effects.isEmpty, !queue.hasWork { return }
      while !queue.effects.isEmpty { exchange(&queue.effects, with: []).forEach(run) }
    }
  }

  private func nextID() -> UInt64 {
    lastID += 1
    return lastID
  }

  private func connect(_ worker: Worker) {
    worker.stream = nextID()
    worker.engine.receiveOpened(at: now.monotonic)
    worker.engine.configure(worker.config)
    flush()
  }

  private func send(_ outbox: inout [QueueRequest], on stream: UInt64, as tenant: String) {
    for request in exchange(&outbox, with: []) {
      if request.kind == .open {
        queue.attach(stream, QueueClient(tenant: tenant), request, at: now)
      } else {
        queue.receive(request, from: stream, at: now)
      }
    }
  }

  private func run(_ effect: QueueEffect) {
    switch effect {
    case .append(let entry): queue.receiveCommit(sequence: log.append(entry.bytes))
    case .send(let response, let stream), .sendSoon(let response, let stream):
      workers.first { $0.stream == stream }?.engine.receive(response, at: now.monotonic)
      callers.first { $0.stream == stream }?.engine.receive(response, at: now.monotonic)
    case .close(let stream, let fault):
      guard fault.code == .forbidden, let caller = callers.first(where: { $0.stream == stream })
      else {
        invariantFailure("the queue closes a stream: \(fault)")
      }
      disconnect(caller)
    case .read(let read): queue.receiveRead(read, log.answer(read), at: now)
    case .failed(let fault): invariantFailure("the queue fails: \(fault)")
    case .trim, .found, .changed, .erased, .report: break
    }
  }
}
