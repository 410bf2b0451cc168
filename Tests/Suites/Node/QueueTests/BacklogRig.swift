import Base
import ChannelMessages
import Queue
import Testing

extension PagingSizes {
  /// A few hundred calls have many pages and checkpoints.
  static var small: PagingSizes {
    var sizes = PagingSizes()
    sizes.pageCalls = 2...16
    sizes.frontCalls = 8
    sizes.indexedGroupCalls = 6
    sizes.callerLines = 16
    sizes.keyPages = 4
    sizes.sliceCalls = 4
    sizes.replayCalls = 16
    sizes.tailBytes = 16 << 10
    sizes.checkpointRatio = 4
    return sizes
  }

  /// Every call stays in memory, and every load replays the whole log.
  static var unpaged: PagingSizes {
    var sizes = PagingSizes()
    sizes.frontCalls = 1 << 30
    sizes.tailBytes = 1 << 40
    return sizes
  }
}

/// A `Rig` for numbered jobs that nobody follows. Callers have the ids 1 to 3, and worker 10 takes a job only when it is told to.
struct BacklogRig {
  var rig: Rig
  private(set) var submitted = 0
  var config = LoadRig().config

  init(_ sizes: PagingSizes = .small) {
    rig = Rig(named: "acme/echo", sizes: sizes)
    connect()
  }

  mutating func connect() {
    let open = QueueRequest(
      kind: .open, milliseconds: 600_000, worker: 10, stamp: rig.stamp, revision: 3,
      busyElsewhere: 1)
    rig.attach(10, "acme", open)
    configure()
    for caller: UInt64 in 1...3 { rig.attach(caller, "acme", agent: "c\(caller)") }
  }

  mutating func configure() { rig.send(10, QueueRequest(kind: .configure, config: config)) }

  mutating func failOver(usesCheckpoint: Bool = true) throws {
    try rig.reload(rig.trimmed..<UInt64.max, usesCheckpoint: usesCheckpoint)
    connect()
  }

  /// A job's request is its id.
  mutating func submit(
    _ count: Int = 1, from caller: UInt64 = 1,
    _ change: (Int, inout QueueRequest) -> Void = { _, _ in }
  ) {
    for job in submitted..<submitted + count {
      rig.submit(0, from: caller) {
        $0.id = LoadRig.id(job)
        $0.piece?.data = LoadRig.id(job)
        $0.keyed = true
        change(job, &$0)
      }
      rig.send(caller, QueueRequest(kind: .leave, id: LoadRig.id(job), tag: 5))
    }
    submitted += count
  }

  /// Moves both clocks with a single tick.
  mutating func skip(milliseconds: Int64) {
    rig.now.monotonic = rig.now.monotonic + .milliseconds(milliseconds)
    rig.now.wall = rig.now.wall + .milliseconds(milliseconds)
    rig.engine.receiveTick(at: rig.now)
    rig.settle()
  }

  /// Offers so many slots for a moment, and returns the leases.
  mutating func take(_ slots: UInt32 = 1) -> [(job: Int, tag: UInt64)] {
    let before = rig.leases.count
    rig.send(10, QueueRequest(kind: .renew, stamp: rig.stamp, slots: slots))
    rig.send(10, QueueRequest(kind: .renew, stamp: rig.stamp, busyElsewhere: 1))
    return rig.leases[before...].map { _, _, lease in
      #expect(lease.piece?.data == lease.id)
      return (Int(UInt64(bigEndianBytes: lease.id.suffix(8))), lease.tag)
    }
  }

  /// Runs jobs one after the other, and returns their numbers. A job's result is its id, reversed.
  @discardableResult
  mutating func run(_ count: Int = .max, _ change: (inout QueueRequest) -> Void = { _ in }) -> [Int]
  {
    var jobs: [Int] = []
    while jobs.count < count, let (job, tag) = take().first {
      let piece = QueuePiece(data: LoadRig.id(job).reversed(), last: true)
      var answer = QueueRequest(kind: .output, tag: tag, piece: piece)
      change(&answer)
      rig.send(10, answer)
      jobs.append(job)
    }
    return jobs
  }

  mutating func stage(_ job: Int) -> QueueStage? {
    rig.sent[1] = []
    rig.send(1, QueueRequest(kind: .status, id: LoadRig.id(job), tag: 6))
    return rig.sent[1]?.last?.stage
  }

  /// The stored pieces of a job's result.
  mutating func result(_ job: Int) -> [[UInt8]] {
    rig.sent[1] = []
    rig.send(1, QueueRequest(kind: .follow, id: LoadRig.id(job), tag: 7, bytes: 4 << 20))
    rig.send(1, QueueRequest(kind: .leave, id: LoadRig.id(job), tag: 7))
    return rig.sent[1]?.compactMap(\.piece?.data) ?? []
  }

  /// The numbers of waiting, finished, dead and retryable jobs.
  mutating func counts() -> [Int] {
    let facts = rig.engine.facts(at: rig.now)
    return [facts.waiting, facts.finished, facts.dead, facts.failedJobs]
  }

  /// The engine's memory once its caches are empty.
  mutating func restingBytes() -> Int {
    for _ in 0..<3 { skip(milliseconds: 2_100) }
    return rig.engine.memoryBytes
  }
}

extension QueueRequest {
  mutating func join(group: Int) {
    affinity = UInt64(group + 1)
    grouped = true
  }
}
