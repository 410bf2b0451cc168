import Activity
import Base
import ChannelMessages
import Codec
import Queue
import Testing

extension JobSelection {
  static let dead = JobSelection([.dead])
  static let waiting = JobSelection([.waiting])
}

/// An engine whose log commits at once. Client 1 is a caller, client 2 a worker. A call's request is its number.
struct Rig {
  var now = Now(monotonic: .zero + .seconds(1), wall: .zero + .seconds(1_800_000_000))
  var engine: QueueEngine
  let rights: KnownRights = KnownRights()
  var sent: [UInt64: [QueueResponse]] = [:]
  var closed: [UInt64: FaultCode] = [:]
  /// The slots of the workers that renew as time passes. A worker that is taken out is frozen.
  var renewing: [UInt64: UInt32] = [:]
  /// The further fields of each worker's renewals.
  var renewals: [UInt64: QueueRequest] = [:]
  /// Every lease, in order.
  private(set) var leases: [(worker: UInt64, call: UInt8, response: QueueResponse)] = []
  private(set) var reports: [SkillReport] = []
  /// Trimming deletes nothing here.
  var log: [(sequence: UInt64, bytes: [UInt8])] = []
  /// The entries up to this sequence survive a power cut.
  private(set) var syncedSequence: UInt64 = 0
  private var nextSequence: UInt64 = 1
  private var loads: UInt64 = 0
  /// The sizes for the next engine.
  var sizes = PagingSizes()
  /// The entries that the engines have read, and the most steps of one turn.
  var readCount = 0
  var longestTurn = 0
  /// The last answers to a change and to a search.
  private(set) var changed = 0
  private(set) var found = PagedRows()
  /// The engine is expected to give up.
  var mayFail = false
  private(set) var failure: FaultCode?
  /// The engine has given up the entries before this sequence.
  private(set) var trimmed: UInt64 = 0
  private let maxAttempts: UInt32
  var stamp: UInt64 { UInt64(now.monotonic.nanoseconds) }

  init(slots: UInt32 = 1, attempts: UInt32 = 3) {
    engine = QueueEngine(QueueName("acme/echo")!, firstLease: 0, rights: rights, at: now)
    maxAttempts = attempts
    addWorker(2, slots: slots)
    attach(1, "acme")
  }

  /// A queue without clients.
  init(named name: String, sizes: PagingSizes = PagingSizes()) {
    self.sizes = sizes
    engine = QueueEngine(
      QueueName(queueOrLane: name)!, firstLease: 0, sizes: sizes, rights: rights, at: now)
    maxAttempts = 3
    engine.load(1..<1, at: now)
  }

  static func id(_ number: UInt8) -> [UInt8] { .init(repeating: number, count: 16) }

  mutating func attach(
    _ id: UInt64, _ tenant: String, agent: String = "",
    _ open: QueueRequest = QueueRequest(kind: .open)
  ) {
    engine.attach(id, QueueClient(tenant: tenant, agent: agent), open, at: now)
    settle()
  }

  mutating func addWorker(_ id: UInt64, slots: UInt32 = 1) {
    renewing[id] = slots
    attach(
      id, "acme",
      QueueRequest(
        kind: .open, milliseconds: 1_000, worker: id, stamp: stamp, slots: slots, revision: 1))
    configure(callers: engine.config.callers, by: id)
  }

  mutating func configure(callers: [String], by worker: UInt64 = 2) {
    let key = QueueKey(id: 7, number: 1, publicKey: [1], signature: [1], wrapped: [1])
    let config = QueueConfig(
      identity: [1], keys: [key], callers: callers, maxAttempts: maxAttempts, keepSeconds: 60)
    send(worker, QueueRequest(kind: .configure, config: config))
  }

  mutating func submit(
    _ number: UInt8, from client: UInt64 = 1, seconds: UInt64 = 600,
    _ change: (inout QueueRequest) -> Void = { _ in }
  ) {
    var request = QueueRequest(
      kind: .submit, id: Self.id(number), tag: 5, piece: QueuePiece(data: [number], last: true),
      keyID: 7,
      milliseconds: seconds * 1_000)
    change(&request)
    send(client, request)
  }

  /// Sends a request on the newest lease, or on the newest one of a call.
  mutating func answer(
    _ kind: QueueRequestKind = .output, call: UInt8? = nil,
    _ change: (inout QueueRequest) -> Void = { _ in }
  ) {
    guard let lease = leases.last(where: { call ?? $0.call == $0.call }) else {
      Issue.record("the call has had no lease")
      return
    }
    if lease.response.asksFirst {
      send(lease.worker, QueueRequest(kind: .begin, tag: lease.response.tag))
    }
    var request = QueueRequest(kind: kind, tag: lease.response.tag)
    if kind == .output { request.piece = QueuePiece(data: [lease.call], last: true) }
    change(&request)
    send(lease.worker, request)
  }

  mutating func status(_ number: UInt8) -> QueueResponse {
    send(1, QueueRequest(kind: .status, id: Self.id(number), tag: 6))
    return sent[1]!.last!
  }

  mutating func send(_ client: UInt64, _ request: QueueRequest) {
    engine.receive(request, from: client, at: now)
    settle()
  }

  mutating func pass(milliseconds: Int) {
    for _ in 0..<milliseconds / 100 {
      now = Now(monotonic: now.monotonic + .milliseconds(100), wall: now.wall + .milliseconds(100))
      for (id, slots) in renewing {
        var renewal: QueueRequest = renewals[id] ?? QueueRequest(kind: .renew)
        renewal.stamp = stamp
        renewal.slots = slots
        engine.receive(renewal, from: id, at: now)
      }
      engine.receiveTick(at: now)
      settle()
    }
  }

  /// Gives the log to a new engine, to which only the caller attaches. `first`: the log is trimmed before this sequence.
  mutating func failOver(from first: UInt64 = 0) throws {
    try reload(first..<UInt64.max)
    attach(1, "acme")
  }

  /// Gives a part of the log to a new engine without clients. The entries behind that part are lost.
  mutating func reload(
    _ part: Range<UInt64> = 0..<UInt64.max, nextSequence: UInt64? = nil, usesCheckpoint: Bool = true
  ) throws {
    log.removeAll { $0.sequence >= part.upperBound }
    self.nextSequence = nextSequence ?? (log.last?.sequence ?? 0) + 1
    loads += 1
    failure = nil
    renewing = [:]
    engine = QueueEngine(
      engine.name, firstLease: loads << 30, seed: loads, sizes: sizes, rights: rights, at: now)
    engine.load(
      max(part.lowerBound, 1)..<self.nextSequence, usesCheckpoint: usesCheckpoint, at: now)
    while !engine.isLoaded, runEffects() || engine.hasWork { work() }
    try #require(engine.isLoaded || mayFail)
  }

  /// Changes the stored entries, as if another version had written them.
  mutating func editLog(_ edit: (inout QueueEntry) -> Void) throws {
    for index in log.indices {
      var entry = try QueueEntry(decoding: log[index].bytes)
      edit(&entry)
      log[index].bytes = entry.encoded()
    }
  }

  /// Returns the number of calls that the change has found.
  @discardableResult
  mutating func change(_ change: QueueEngine.Change) -> Int {
    engine.change(change, token: 1, at: now)
    settle()
    return changed
  }

  mutating func settle() { while turn() {} }

  /// Returns whether the engine needs another turn.
  mutating func turn() -> Bool {
    work()
    return runEffects() || engine.hasWork
  }

  private mutating func work() {
    let before = engine.steps
    if engine.hasWork { engine.work(at: now) }
    engine.advance(at: now)
    longestTurn = max(longestTurn, engine.steps - before)
  }

  private func entries(in range: Range<UInt64>) -> ArraySlice<(sequence: UInt64, bytes: [UInt8])> {
    func index(_ sequence: UInt64) -> Int {
      let hasGap = log.last?.sequence != UInt64(log.count)
      return hasGap ? log.count { $0.sequence < sequence } : min(Int(sequence) - 1, log.count)
    }
    return log[index(range.lowerBound)..<index(range.upperBound)]
  }

  private mutating func answer(_ read: LogRead) {
    let found =
      switch read {
      case .start(let range): Array(entries(in: range).prefix(50))
      case .end(let range): Array(entries(in: range).suffix(50))
      case .entries(let sequences): sequences.flatMap { entries(in: $0..<$0 + 1) }
      }
    readCount += found.count
    engine.receiveRead(read, found, at: now)
  }

  /// Returns whether there were any.
  private mutating func runEffects() -> Bool {
    let effects = exchange(&engine.effects, with: [])
    for effect in effects {
      switch effect {
      case .send(let response, let id), .sendSoon(let response, let id):
        sent[id, default: []].append(response)
        if response.kind == .lease { leases.append((id, response.id[0], response)) }
      case .close(let id, let fault): closed[id] = fault.code
      case .read(let read): answer(read)
      case .append(let entry):
        log.append((nextSequence, entry.bytes))
        if !entry.isExpendable { syncedSequence = nextSequence }
        engine.receiveCommit(sequence: nextSequence)
        nextSequence += 1
      case .changed(_, let count): changed = count
      case .found(_, let rows): found = rows
      case .failed(let fault):
        #expect(mayFail, "\(fault)")
        failure = fault.code
        return false
      case .trim(let before): trimmed = before
      case .erased: break
      case .report(let report): reports.append(report)
      }
    }
    return !effects.isEmpty
  }

  var attempts: [UInt32] { leases.map(\.response.attempt) }
  var order: [UInt8] { leases.map(\.call) }
  var holders: [UInt64] { leases.map(\.worker) }
  func endings(_ client: UInt64) -> [String] {
    sent[client]?.filter { $0.kind == .ended }.map(\.code) ?? []
  }
}
