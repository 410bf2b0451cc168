import Base
import Calls
import ChannelMessages
import Testing

private let queue = QueueName("acme/echo")!
private let start = Instant.zero + .seconds(1)

@Suite("A worker's engine", .timeLimit(.minutes(1)))
struct WorkerEngineTests {
  private var engine = WorkerEngine(queue, id: 9, leaseMilliseconds: 10_000, slots: 2)

  init() { engine.receiveOpened(at: start) }

  private mutating func grant(_ tag: UInt64, group: UInt64 = 0, asksFirst: Bool = false) {
    let lease = QueueResponse(
      kind: .lease, tag: tag, piece: QueuePiece(last: true), stamp: UInt64(start.nanoseconds),
      tenant: "acme", milliseconds: 3_000, group: group, asksFirst: asksFirst)
    engine.receive(lease, at: start)
  }

  private var started: [UInt64] {
    engine.events.compactMap { if case .lease(let lease) = $0 { lease.tag } else { nil } }
  }

  @Test("returns the leases that arrive faster than the skill's rate")
  mutating func rate() {
    engine.receive(
      QueueResponse(kind: .config, config: QueueConfig(rate: 1), revision: 5), at: start)
    grant(1)
    grant(2)
    #expect(started == [1] && engine.channel.outbox.last?.kind == .release)
  }

  @Test("repeats its listing and its last rank on a new stream")
  mutating func rank() {
    engine.listing = [1]
    engine.receive(QueueResponse(kind: .config, rank: 7), at: start)
    engine.receiveOpened(at: start)
    engine.receive(QueueResponse(kind: .config), at: start)
    engine.configure(QueueConfig())
    #expect(engine.channel.outbox.last?.rank == 7 && engine.channel.outbox.last?.listing == [1])
  }

  @Test("sends a handler's last part before its retry, and its last report with it")
  mutating func lastWords() {
    engine.receive(QueueResponse(kind: .config, revision: 2), at: start)
    grant(1)
    engine.add([1], isLast: false, to: 1)
    engine.report(progress: [2], of: 1)
    engine.giveBack(1, .retry(reason: "busy"))
    #expect(engine.channel.outbox.map(\.kind) == [.open, .output, .retry])
    #expect(engine.channel.outbox.last?.progress == [2])
  }

  @Test("repeats the last report of an ended handler on a new stream", arguments: [false, true])
  mutating func lastReport(hasResult: Bool) {
    grant(1)
    engine.receiveClosed()
    engine.add([1], isLast: false, to: 1)
    engine.report(progress: [2], of: 1)
    if hasResult { engine.add([], isLast: true, to: 1) } else { engine.giveBack(1, .interrupted) }
    engine.receiveOpened(at: start)
    engine.flush(at: start)
    #expect(engine.channel.outbox.flatMap(\.progress) == [2])
  }

  @Test("sends a running handler's newest report once on each stream")
  mutating func runningReport() {
    grant(1)
    engine.report(progress: [1], of: 1)
    engine.report(progress: [2], of: 1)
    for _ in 0..<3 {
      engine.receive(QueueResponse(kind: .config, revision: 2), at: start)
      engine.receiveTick(at: start)
      engine.receiveTick(at: start)
      #expect(exchange(&engine.channel.outbox, with: []).flatMap(\.progress) == [2])
      engine.receiveClosed()
      engine.receiveOpened(at: start)
    }
  }

  @Test("tells a stall from a stop")
  mutating func paused() {
    engine.setStalled(true, at: start)
    engine.drain(at: start)
    #expect(engine.channel.outbox.map(\.paused) == [false, true, false])
  }

  @Test("ignores a lease that does not come with the first piece")
  mutating func laterPiece() {
    let piece = QueuePiece(index: .max, last: true)
    engine.receive(QueueResponse(kind: .lease, tag: 1, piece: piece), at: start)
    #expect(started.isEmpty && !engine.holds(1))
  }

  @Test("keeps the slot and the group of a cancelled handler until that handler has ended")
  mutating func lingering() {
    grant(1, group: 7)
    engine.receive(QueueResponse(kind: .ended, tag: 1), at: start)
    grant(2, group: 7)
    grant(3)
    #expect(started == [1] && engine.channel.outbox.map(\.kind) == [.open, .renew, .release])
    engine.endHandler(1)
    engine.flush(at: start)
    #expect(started == [1, 2] && engine.channel.outbox.last?.slots == 2)
  }

  @Test("gives back a call whose deadline passes while the call waits", arguments: [2_999, 3_000])
  mutating func overdue(waited: Int64) {
    grant(1, asksFirst: true)
    engine.receive(QueueResponse(kind: .begun, tag: 1), at: start + .milliseconds(waited))
    let isOverdue = waited >= 3_000
    #expect(started == (isOverdue ? [] : [1]))
    #expect(engine.channel.outbox.contains { $0.kind == .release && !$0.begun } == isOverdue)
  }

  @Test("starts a last attempt only on the relay's word, and never releases the only attempt")
  mutating func onlyAttempt() {
    engine.configure(QueueConfig(maxAttempts: 1))
    grant(1, asksFirst: true)
    grant(2, asksFirst: true)
    engine.receive(QueueResponse(kind: .begun, tag: 1), at: start)
    engine.releaseAll(at: start)
    #expect(started == [1] && engine.channel.outbox.suffix(2).map(\.kind) == [.retry, .release])
  }
}

@Suite("A caller's engine", .timeLimit(.minutes(1)))
struct CallerEngineTests {
  private var engine = CallerEngine(queue, id: 9, share: 1)

  private mutating func connect(revision: UInt32) {
    engine.receiveOpened()
    engine.flush(at: start)
    engine.receive(
      QueueResponse(kind: .config, config: QueueConfig(identity: [1]), revision: revision),
      at: start)
    engine.flush(at: start)
  }

  private mutating func call(_ tag: UInt64, group: UInt64 = 0) {
    var plan = CallPlan(
      id: Rig.id(UInt8(tag)), keyID: 7, isKeyed: true, deadline: start + .seconds(60))
    plan.affinity = group
    plan.isGrouped = group != 0
    engine.begin(tag, plan, at: start)
    engine.add([1], isLast: true, to: tag)
  }

  private var submitted: [UInt64] { engine.channel.outbox.filter { $0.kind == .submit }.map(\.tag) }
  private var failures: [String] {
    engine.events.compactMap {
      if case .failed(_, let code, let reason, _) = $0 { "\(code): \(reason)" } else { nil }
    }
  }

  @Test("sends no grouped call to a node that would ignore the group")
  mutating func oldNode() {
    call(1, group: 7)
    call(2)
    connect(revision: 0)
    #expect(submitted == [2] && failures.first?.hasPrefix("unimplemented") == true)
  }

  @Test(
    "repeats a lost call only if it may run twice, and never hides the loss",
    arguments: [1, 3] as [UInt32])
  mutating func lost(attempts: UInt32) {
    call(1)
    connect(revision: 2)
    let config = QueueConfig(identity: [1], maxAttempts: attempts)
    engine.receive(QueueResponse(kind: .config, config: config, revision: 2), at: start)
    engine.receive(QueueResponse(kind: .stored, tag: 1, count: .max), at: start)
    engine.receive(QueueResponse(kind: .ended, tag: 1, code: "not_found"), at: start)
    engine.flush(at: start)
    #expect(submitted == (attempts == 1 ? [1] : [1, 1]))
    engine.receive(QueueResponse(kind: .ended, tag: 1, code: "conflict"), at: start)
    #expect(failures.count == 1 && failures[0].hasPrefix("call_lost"))
  }

  @Test(
    "counts a wait from the last progress of a long request, and from the start of a short one",
    arguments: [(1, [.max], 10), (3, [1, 2, .max], 13), (3, [1, 1, 1], 11), (3, [0], 10)]
      as [(Int, [UInt32], Int)])
  mutating func uploadWait(pieces: Int, storedEachSecond: [UInt32], endsAt: Int) {
    var plan = CallPlan(id: Rig.id(1), keyID: 7, isKeyed: true, deadline: start + .seconds(60))
    plan.wait = .seconds(10)
    engine.begin(1, plan, at: start)
    for piece in 1...pieces { engine.add([1], isLast: piece == pieces, to: 1) }
    connect(revision: 2)
    var counts = storedEachSecond[...]
    // The relay gets a moment to say how far the call has come.
    for second in 1...Int64(endsAt + 1) {
      #expect(failures.isEmpty)
      let now = start + .seconds(second)
      if let count = counts.popFirst() {
        engine.receive(QueueResponse(kind: .stored, tag: 1, count: count), at: now)
      }
      engine.receiveTick(at: now)
    }
    #expect(failures.first?.hasPrefix("deadline_exceeded") == true)
  }

  @Test("submits no call behind its cancellation")
  mutating func cancelled() {
    call(1)
    engine.inquire(2, .cancel(id: Rig.id(1)), deadline: .distantFuture)
    connect(revision: 1)
    #expect(submitted.isEmpty && failures.first?.hasPrefix("cancelled") == true)
  }

  @Test("does not wait for ever for a result that the relay only announces")
  mutating func announced() {
    connect(revision: 1)
    engine.follow(1, id: Rig.id(1), wait: .seconds(1), at: start)
    for second: Int64 in 1...6 {
      #expect(failures.isEmpty)
      let status = QueueResponse(kind: .status, tag: 1, stage: .failed)
      engine.receive(status, at: start + .seconds(second))
    }
    #expect(failures.first?.hasSuffix("sends no result") == true)
  }

  @Test(
    "reports no timeout for a call that has ended otherwise",
    arguments: [QueueStage.cancelled, .deadLetter])
  mutating func endedInTime(stage: QueueStage) {
    connect(revision: 1)
    engine.follow(1, id: Rig.id(1), wait: .seconds(1), at: start)
    let later = start + .seconds(1)
    engine.receive(QueueResponse(kind: .status, tag: 1, stage: stage), at: later)
    engine.receive(QueueResponse(kind: .ended, tag: 1, code: "code", reason: "why"), at: later)
    #expect(failures == ["code: why"])
  }

  @Test("never starts a call that it follows, and asks the relay why the wait is over")
  mutating func follow() {
    connect(revision: 1)
    engine.follow(1, id: Rig.id(1), wait: nil, at: start)
    engine.follow(2, id: Rig.id(2), wait: .seconds(1), at: start)
    engine.receive(
      QueueResponse(kind: .ended, tag: 1, code: "not_found", reason: "gone"), at: start)
    let later = start + .seconds(1)
    engine.receiveTick(at: later)
    engine.receive(
      QueueResponse(kind: .status, tag: 2, reason: "running", stage: .running), at: later)
    engine.flush(at: later)
    #expect(submitted.isEmpty && failures == ["not_found: gone", "deadline_exceeded: running"])
  }
}
