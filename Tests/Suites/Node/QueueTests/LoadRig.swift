import AdminMessages
import Base
import ChannelMessages
import Queue

/// A `Rig` whose workers answer by themselves, in steps of 10 ms. Callers have the ids 1 to 9, and workers 10 and more.
struct LoadRig {
  struct Answer {
    var milliseconds = 100
    var outcome = QueueOutcome.unspecified
  }

  var rig = Rig(named: "acme/echo")
  var config = QueueConfig(
    identity: [1], keys: [QueueKey(id: 7, number: 1, publicKey: [1], signature: [1], wrapped: [1])],
    maxAttempts: 3, keepSeconds: 600)
  /// By worker. A handler gets the call's number, which counts from 0.
  var handlers: [UInt64: (Int) -> Answer] = [:]
  private(set) var starts: [(worker: UInt64, call: Int, time: Int)] = []
  /// Milliseconds since the rig was made.
  private(set) var time = 0
  private var submitted = 0
  private var running: [(worker: UInt64, lease: UInt64, end: Int, outcome: QueueOutcome)] = []
  private var callers: Set<UInt64> = []

  static func id(_ call: Int) -> [UInt8] {
    bigEndianBytes(UInt64(0)) + bigEndianBytes(UInt64(call))
  }

  /// `release` is also the worker's version.
  mutating func addWorker(
    _ id: UInt64, slots: UInt32 = 16, release: UInt64 = 1,
    _ handler: @escaping (Int) -> Answer = { _ in Answer() }
  ) {
    handlers[id] = handler
    rig.renewing[id] = slots
    let open = QueueRequest(
      kind: .open, milliseconds: 10_000, worker: id, stamp: rig.stamp, slots: slots, revision: 3,
      workerName: "w\(id)", workerVersion: "\(release) (posthouse 0.4.0)")
    rig.attach(id, "acme", open)
    rig.send(id, QueueRequest(kind: .configure, config: config, release: release))
  }

  mutating func drain(_ worker: UInt64) {
    rig.renewing[worker] = 0
    rig.send(worker, QueueRequest(kind: .renew, stamp: rig.stamp))
  }

  /// Submits jobs.
  mutating func submit(
    _ count: Int = 1, from caller: UInt64 = 1, milliseconds: UInt64 = 3_600_000,
    _ change: (inout QueueRequest) -> Void = { _ in }
  ) {
    if callers.insert(caller).inserted { rig.attach(caller, "acme", agent: "c\(caller)") }
    for _ in 0..<count {
      let id = Self.id(submitted)
      submitted += 1
      rig.submit(0, from: caller) {
        $0.id = id
        $0.keyed = true
        $0.milliseconds = milliseconds
        change(&$0)
      }
    }
  }

  /// `step` runs every 10 ms.
  mutating func pass(milliseconds: Int, step: (inout LoadRig) -> Void = { _ in }) {
    for _ in 0..<milliseconds / 10 {
      step(&self)
      startHandlers()
      time += 10
      rig.now.monotonic = rig.now.monotonic + .milliseconds(10)
      rig.now.wall = rig.now.wall + .milliseconds(10)
      for (worker, lease, end, outcome) in running where end <= time {
        let piece = QueuePiece(data: [1], last: true)
        rig.send(worker, QueueRequest(kind: .output, tag: lease, piece: piece, outcome: outcome))
      }
      running.removeAll { [time] in $0.end <= time }
      if time % 100 == 0 { tick() }
    }
    startHandlers()
  }

  private mutating func tick() {
    for (id, slots) in rig.renewing.sorted(by: <) where time % 1_000 == 0 {
      rig.send(id, QueueRequest(kind: .renew, stamp: rig.stamp, slots: slots))
    }
    rig.engine.receiveTick(at: rig.now)
    rig.settle()
  }

  private mutating func startHandlers() {
    for (worker, _, lease) in rig.leases.dropFirst(starts.count) {
      let call = Int(UInt64(bigEndianBytes: lease.id.suffix(8)))
      let answer = handlers[worker]!(call)
      starts.append((worker, call, time))
      running.append((worker, lease.tag, time + answer.milliseconds, answer.outcome))
    }
  }

  mutating func change(_ change: QueueEngine.Change) { rig.change(change) }

  mutating func status(_ call: Int) -> QueueResponse {
    rig.send(1, QueueRequest(kind: .status, id: Self.id(call), tag: 6))
    return rig.sent[1]!.last!
  }

  func count(_ outcome: CallOutcome) -> Int { rig.engine.totals.outcomes[outcome] }
  func startCount(at worker: UInt64) -> Int { starts.count { $0.worker == worker } }
  mutating func setAside() -> [String] { rig.engine.figures(at: rig.now).setAside.map(\.name) }
  mutating func obstacles() -> [String] { rig.engine.figures(at: rig.now).obstacles.map(\.kind) }
}

/// A number from 0 to 99 that looks random.
func percentile(of call: Int) -> Int { Int(splitMix(UInt64(call) &+ 0x9e37_79b9) % 100) }
