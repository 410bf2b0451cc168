import Base
import ChannelMessages
import Queue
import Testing

/// With other tests, this suite proves the following. A call has one result and a lease one holder, while owners fail over
/// and workers freeze, hang and crash; no call waits beside a free worker.
@Suite("A call in a queue", .timeLimit(.minutes(1)))
struct CallLifeTests {
  @Test("has a higher attempt after each start; a deployment and a pause use none up")
  func attempts() {
    var rig = Rig(attempts: 2)
    rig.submit(1)
    rig.answer(.release)
    rig.answer(.release) { $0.begun = true }
    rig.answer(.retry) { $0.uncounted = true }
    rig.pass(milliseconds: 1_000)
    rig.answer(.retry)
    rig.pass(milliseconds: 2_000)
    rig.answer(.retry)
    #expect(rig.attempts == [1, 1, 2, 3, 4] && rig.endings(1) == ["dead_letter"])
  }

  @Test(
    "with one attempt outlives a frozen worker only if it has not begun", arguments: [false, true])
  func oneAttempt(hasBegun: Bool) throws {
    var rig = Rig(attempts: 1)
    rig.submit(1)
    if hasBegun { rig.answer(.begin) }
    try rig.failOver()
    rig.addWorker(3)
    rig.pass(milliseconds: 2_000)
    #expect(rig.attempts == (hasBegun ? [1] : [1, 1]))
    #expect(rig.status(1).stage == (hasBegun ? .deadLetter : .running))
  }

  @Test("shows its stage and its progress, and keeps its delay through a failover")
  func status() throws {
    var rig = Rig()
    #expect(rig.status(1).stage == .unspecified)
    rig.submit(1) { $0.delayMs = 2_000 }
    try rig.failOver()
    rig.addWorker(2)
    rig.pass(milliseconds: 1_900)
    #expect(rig.status(1).stage == .delayed)
    rig.pass(milliseconds: 200)
    rig.answer(.progress) { $0.progress = [9] }
    #expect(rig.status(1).stage == .running && rig.status(1).progress == [9])
    rig.answer { $0.outcome = .error }
    #expect(rig.status(1).stage == .failed && rig.attempts == [1])
  }

  @Test("says at its deadline that a handler has run")
  func truthfulTimeout() {
    var rig = Rig()
    rig.submit(1, seconds: 1)
    rig.answer(.retry) { $0.milliseconds = 30_000 }
    rig.pass(milliseconds: 1_200)
    #expect(rig.status(1).code == "deadline_exceeded")
    #expect(rig.status(1).reason.hasPrefix("attempt 1 has ended"))
  }

  @Test(
    "is not leased past its deadline to a worker that comes before the next tick",
    arguments: [false, true])
  func overdue(isReloaded: Bool) throws {
    var rig = Rig(slots: 0)
    rig.submit(1, seconds: 2)
    rig.submit(2)
    rig.now = Now(monotonic: rig.now.monotonic + .seconds(2), wall: rig.now.wall + .seconds(2))
    if isReloaded { try rig.failOver() }
    rig.addWorker(3)
    #expect(rig.order == [2])
    #expect(rig.status(1).code == "deadline_exceeded")
  }

  @Test("keeps its deadline when the wall clock steps", arguments: [Int64(60), -60])
  func clockStep(minutes: Int64) throws {
    var rig = Rig(slots: 0)
    rig.submit(1, seconds: 3)
    rig.now.wall = rig.now.wall + .minutes(minutes)
    rig.pass(milliseconds: 1_000)
    if minutes > 0 { try rig.failOver() }
    rig.pass(milliseconds: 1_900)
    #expect(rig.status(1).stage == .waiting)
    rig.pass(milliseconds: 200)
    #expect(rig.status(1).code == "deadline_exceeded")
  }

  @Test("refuses a strict key with another request, and does not keep a refusal as its result")
  func keys() {
    var rig = Rig()
    func submit(tag: UInt64, digest: UInt64) {
      rig.submit(1) {
        $0.tag = tag
        $0.digest = digest
        $0.keyed = true
        $0.strict = true
      }
    }
    submit(tag: 1, digest: 8)
    rig.answer { $0.outcome = .refusal }
    submit(tag: 2, digest: 8)
    rig.answer()
    submit(tag: 3, digest: 8)
    submit(tag: 4, digest: 9)
    #expect(rig.order == [1, 1] && rig.endings(1) == ["key_reused"])
  }

  @Test(
    "gives its key to another request only after a refusal",
    arguments: ["running", "result", "error", "refusal"], [false, true])
  func correctedRequest(first: String, isStrict: Bool) {
    var rig = Rig()
    func submit(_ request: UInt64) {
      rig.submit(1) {
        $0.tag = request
        $0.digest = request
        $0.keyed = true
        $0.strict = isStrict
      }
    }
    submit(1)
    switch first {
    case "result": rig.answer()
    case "error": rig.answer { $0.outcome = .error }
    case "refusal": rig.answer { $0.outcome = .refusal }
    default: break
    }
    submit(2)
    let isFree = first == "refusal"
    #expect(rig.order.count == (isFree ? 2 : 1))
    #expect(rig.endings(1).contains("key_reused") == (isStrict && !isFree))
  }

  @Test(
    "is replayed on request once a handler may have started, or after a cancellation",
    arguments: [
      ("timeout", "deadline_exceeded"), ("dead letter", "dead_letter"), ("cancelled", "cancelled"),
      ("cancelled early", "cancelled"), ("timeout in the backlog", ""),
    ], [false, true])
  func replayedOutcome(first: (String, String), replays: Bool) throws {
    let (end, firstCode) = first
    var rig = Rig(attempts: 1)
    func submit(tag: UInt64, digest: UInt64 = 8, delayMs: UInt64 = 0) {
      rig.submit(1, seconds: tag == 1 ? 1 : 60) {
        $0.tag = tag
        $0.digest = digest
        $0.delayMs = delayMs
        $0.keyed = true
        $0.strict = true
        $0.replays = replays
      }
    }
    if end == "timeout in the backlog" { rig.submit(2) }
    submit(tag: 1, delayMs: end == "cancelled early" ? 500 : 0)
    switch end {
    case "timeout": rig.answer(.begin)
    case "dead letter": rig.answer(.retry)
    case "timeout in the backlog": break
    default: rig.send(1, QueueRequest(kind: .cancel, id: Rig.id(1)))
    }
    rig.pass(milliseconds: 1_200)
    try rig.failOver()
    submit(tag: 2, digest: 9)
    #expect(rig.endings(1).last == "key_reused")
    submit(tag: 3)
    let code = replays ? firstCode : ""
    #expect(rig.status(1).code == code)
    #expect(rig.endings(1).last == (code.isEmpty ? "key_reused" : code))
  }

  @Test("is not replayed if its upload was interrupted")
  func interruptedUpload() {
    var rig = Rig()
    for (tag, isLast) in [(UInt64(1), false), (2, true)] {
      rig.submit(1) {
        $0.tag = tag
        $0.piece?.last = isLast
        $0.digest = 8
        $0.keyed = true
        $0.replays = true
      }
      rig.send(1, QueueRequest(kind: .leave, id: Rig.id(1), tag: tag))
    }
    #expect(rig.order == [1])
  }

  @Test("ends with its caller's lease, unless it has a key or its caller holds no lease")
  func callerLease() throws {
    var rig = Rig()
    rig.attach(3, "acme", QueueRequest(kind: .open, stamp: 1, revision: 1, caller: 33))
    rig.submit(1, from: 3)
    rig.submit(2, from: 3)
    rig.submit(3, from: 3) { $0.keyed = true }
    rig.submit(4)
    rig.renewing[2] = 0
    rig.pass(milliseconds: 10_000)
    rig.send(3, QueueRequest(kind: .renew))
    rig.pass(milliseconds: 14_000)
    #expect(rig.status(1).stage == .running)
    rig.pass(milliseconds: 2_000)
    let stages = (1...4).map { rig.status($0).stage }
    #expect(stages == [.cancelled, .unspecified, .waiting, .waiting])
    #expect(rig.endings(2) == ["cancelled"])
  }
}
