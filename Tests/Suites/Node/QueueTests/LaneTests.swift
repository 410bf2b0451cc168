import Base
import ChannelMessages
import Queue
import Testing

/// With other tests, this suite proves the following. Calls without a key stay in their region, and spill over when its
/// workers are full or gone.
@Suite("A lane") struct LaneTests {
  @Test("answers only once its main queue has, and reports nothing")
  func firstAnswer() {
    var rig = Rig(named: "acme/echo/eu")
    rig.openCaller(3)
    rig.pass(milliseconds: 3_000)
    rig.openCaller()
    rig.repeatFence()
    #expect(rig.closed == [3: .unavailable] && rig.sent.isEmpty && !rig.engine.isIdle)
    #expect(rig.engine.followState == .following(hasCallers: true))
    rig.answerAsMain()
    rig.engine.repeatReport()
    rig.pass(milliseconds: 100)
    #expect(rig.sent[1]?.map(\.kind) == [.config, .renewed] && rig.reports.isEmpty)
    #expect(rig.configs(1).last?.config?.keys.map(\.wrapped) == [[]])
  }

  @Test("works with its stored configuration after a second")
  func cutOff() throws {
    var rig = Rig.lane()
    try rig.reload()
    rig.openCaller()
    rig.pass(milliseconds: 900)
    #expect(rig.configs(1).count == 1)
    rig.pass(milliseconds: 100)
    rig.openWorker(2)
    rig.call(1)
    #expect(rig.order == [1])
  }

  @Test("answers the caller of a running call at once after a load")
  func returningCaller() throws {
    var rig = Rig.lane()
    rig.openWorker(2)
    rig.call(1)
    try rig.reload()
    rig.openWorker(2)
    rig.openCaller(fence: rig.fence)
    rig.repeatFence()
    #expect(rig.sent[2]?.last { $0.kind == .renewed }?.unrenewed == [])
  }

  @Test("counts the main queue's workers while they attach")
  func workerCount() {
    var rig = Rig.lane()
    rig.answerAsMain { $0.workers = 4 }
    #expect(rig.status(1).workers == 4)
    rig.pass(milliseconds: 3_000)
    #expect(rig.status(1).workers == 0)
  }

  @Test("stops following and expires without clients")
  func idle() {
    var rig = Rig.lane()
    rig.kill(1)
    rig.pass(milliseconds: 30_000)
    #expect(rig.engine.followState == .none && rig.engine.isIdle && rig.engine.idleSeconds == 600)
  }

  @Test("keeps the keys of its calls, and stores an unchanged configuration once")
  func keys() {
    var rig = Rig.lane()
    rig.call(1)
    rig.answerAsMain(keys: [8, 9, 10])
    let entries = rig.log.count
    rig.pass(milliseconds: 1_100)
    rig.answerAsMain(keys: [8, 9, 10])
    #expect(rig.engine.config.keys.map(\.id) == [7, 9, 10] && rig.log.count == entries)
  }

  @Test("fails its calls when the skill's identity changes")
  func identity() throws {
    let next: [UInt8] = [2]
    var rig = Rig.lane()
    rig.openWorker(2)
    rig.call(1)
    rig.answerAsMain { $0.config?.identity = next }
    rig.configure(callers: [])
    #expect(rig.endings(1) == ["call_lost"] && rig.status(1).workers == 0)
    try rig.reload()
    #expect(rig.engine.config.identity == next && rig.engine.hasLog)
  }

  @Test("keeps running calls and dead letters while its main queue does not exist")
  func orphaned() {
    var rig = Rig.lane()
    rig.answerAsMain { $0.config?.maxAttempts = 1 }
    rig.openWorker(2)
    rig.call(1)
    rig.answer(.retry)
    rig.call(2)
    rig.answerAsMain { $0.config = nil }
    rig.submit(3)
    #expect(rig.endings(1) == ["dead_letter", "lane_closed"] && rig.engine.hasOpenCalls)
    rig.answerAsMain(keys: [8])
    #expect(rig.configs(1).last?.lanesClosed == false && rig.engine.config.keys.count == 2)
    #expect(rig.engine.deadLetters(atMost: 2).count == 1)
  }

  @Test("forgets the keys of a main queue that does not exist, if it has no calls")
  func emptied() {
    var rig = Rig.lane()
    rig.answerAsMain { $0.config = nil }
    #expect(!rig.engine.exists && rig.engine.hasLog)
  }

  @Test("applies the main queue's list of callers")
  func rights() {
    var rig = Rig.lane()
    rig.answerAsMain { $0.config?.callers = ["other"] }
    rig.attach(3, "other", QueueRequest(kind: .open, stamp: 1, revision: 2, caller: 3))
    rig.submit(1, from: 3)
    #expect(rig.engine.hasOpenCalls)
    rig.answerAsMain()
    #expect(rig.closed == [3: .forbidden] && !rig.engine.hasOpenCalls)
  }

  @Test("refuses global calls, older clients and followers")
  func refusals() {
    var rig = Rig.lane()
    rig.submit(1) { $0.keyed = true }
    rig.submit(2) { $0.delayMs = 1 }
    rig.submit(3) { $0.affinity = 1 }
    rig.attach(3, "acme")
    rig.openFollower(4, hasCallers: true)
    #expect(rig.endings(1) == ["bad_request", "bad_request", "bad_request"])
    #expect(rig.closed == [3: .badRequest, 4: .badRequest])
  }

  /// A lane whose worker runs call 1, and has saved a state that asks for a last turn.
  private static func laneWithState() -> Rig {
    var rig = Rig.lane()
    rig.openWorker(2, revision: 6)
    rig.call(1)
    var state = QueuePiece(data: [20], role: .stateEnd)
    state.asksLastTurn = true
    rig.answer { $0.piece = state }
    return rig
  }

  @Test("keeps a call with a state, and its last turn, once it is closed")
  func savedState() {
    var rig: Rig = Self.laneWithState()
    rig.answerAsMain { $0.lanesClosed = true }
    rig.answer(.retry)
    rig.pass(milliseconds: 1_000)
    #expect(rig.attempts == [1, 2] && rig.endings(1).isEmpty)
    #expect(rig.leases.last?.response.piece?.data == [20])
    rig.send(1, QueueRequest(kind: .cancel, id: Rig.id(1)))
    rig.pass(milliseconds: 1_000)
    #expect(rig.leases.last?.response.lastTurn.isEmpty == false)
  }

  @Test("keeps a call's state when the skill gets a limit")
  func savedStateUnderLimit() {
    var rig: Rig = Self.laneWithState()
    rig.answerAsMain { $0.config?.maxRunning = 1 }
    rig.answer(.retry)
    #expect(rig.engine.hasOpenCalls)
  }

  @Test("does not start a kept call under a limit that comes after it has closed")
  func laterLimit() {
    var rig: Rig = Self.laneWithState()
    rig.answerAsMain {
      $0.lanesClosed = true
      $0.config?.paused = true
    }
    rig.answer(.retry)
    rig.answerAsMain { $0.config?.maxRunning = 1 }
    rig.pass(milliseconds: 1_000)
    #expect(rig.attempts == [1] && rig.endings(1) == ["lane_closed"])
  }

  @Test("returns the calls that no worker holds once it is closed")
  func closed() {
    var rig = Rig.lane()
    rig.openWorker(2)
    rig.call(1)
    rig.call(2)
    rig.answerAsMain { $0.lanesClosed = true }
    rig.call(3)
    rig.answer(.retry)
    #expect(rig.sent[1]?.filter { $0.code == "lane_closed" }.map(\.attempt) == [0, 0, 1])
    #expect(rig.configs(1).last?.lanesClosed == true && !rig.engine.hasOpenCalls)
  }

  @Test(
    "returns the waiting calls of a caller that recalls them, unless it has a worker",
    arguments: [true, false])
  func recall(hasWorker: Bool) {
    var rig = Rig.lane()
    if hasWorker { rig.openWorker(2) }
    rig.call(1)
    rig.call(2)
    rig.send(1, QueueRequest(kind: .renew, stamp: rig.stamp, recalls: true))
    #expect(rig.endings(1) == (hasWorker ? [] : ["lane_closed", "lane_closed"]))
  }

  @Test("follows a change of distance")
  func newDistance() {
    var rig = Rig.lane()
    rig.openWorker(3, in: "us")
    rig.openWorker(4, in: "ap")
    rig.engine.updateDistances { .milliseconds($0 == "us" ? 600 : 400) }
    rig.call(1)
    #expect(rig.holders == [4])
  }

  @Test("spills over to each region after its round trip")
  func spill() {
    var rig = Rig.lane()
    for (id, region) in [(4, "ap"), (3, "us"), (2, "eu")] { rig.openWorker(UInt64(id), in: region) }
    for number in UInt8(1)...3 { rig.call(number) }
    for expected: [UInt64] in [[2], [2, 3], [2, 3], [2, 3, 4]] {
      rig.pass(milliseconds: 100)
      #expect(rig.holders == expected)
    }
  }

  @Test(
    "gives a retry to another worker, by preference of its own region", arguments: ["eu", "ap"])
  func retry(third: String) {
    var rig = Rig.lane()
    rig.openWorker(2)
    rig.openWorker(3, in: "us")
    rig.call(1)
    rig.openWorker(4, in: third)
    rig.answer(.retry)
    rig.pass(milliseconds: 500)
    #expect(rig.holders == [2, third == "eu" ? 4 : 3])
  }

  @Test("uses the next region at once when its own workers are gone")
  func noLocalWorker() {
    var rig = Rig.lane()
    for (id, region) in [(4, "ap"), (3, "us"), (2, "eu")] { rig.openWorker(UInt64(id), in: region) }
    rig.kill(2)
    rig.call(1)
    #expect(rig.holders == [3])
  }
}

/// With other tests, this suite proves the following. When a lane's node freezes or dies, a call has one result and its
/// attempts do not overlap.
@Suite("A lane's fence") struct LaneFenceRuleTests {
  @Test("must cover the worker's lease")
  func longerLease() {
    var rig = Rig.lane()
    rig.call(1)
    rig.openWorker(2, lease: 60_000)
    #expect(rig.order.isEmpty && rig.fence?.leaseMs == 60_000)
    rig.repeatFence()
    #expect(rig.order == [1])
  }

  @Test("ages from its issue, however often it is repeated")
  func age() {
    var rig = Rig.lane()
    rig.openWorker(2)
    rig.call(1)
    let old = rig.fence
    rig.pass(milliseconds: 5_900)
    rig.repeatFence(old)
    #expect(rig.sent[2]?.last?.unrenewed == [])
    rig.pass(milliseconds: 100)
    #expect(rig.sent[2]?.last?.unrenewed.count == 1)
    rig.pass(milliseconds: 2_000)
    #expect(rig.endings(2) == ["lease_lost"] && rig.order == [1])
  }

  @Test("leaves no dead letter when it ends under a last attempt")
  func lastAttempt() {
    var rig = Rig.lane()
    rig.answerAsMain { $0.config?.maxAttempts = 1 }
    rig.openWorker(2)
    rig.call(1)
    rig.answer(.begin)
    rig.pass(milliseconds: 8_000)
    #expect(rig.endings(1) == ["cancelled"])
  }

  @Test("must be of the present owner, which then extends the leases at once")
  func failover() throws {
    var rig = Rig.lane()
    rig.openWorker(2)
    rig.call(1)
    let old = rig.fence
    try rig.reload()
    rig.openCaller(fence: old)
    rig.answerAsMain()
    rig.repeatFence(old)
    rig.openWorker(2)
    #expect(rig.sent[2]?.last { $0.kind == .renewed }?.unrenewed.count == 1)
    rig.repeatFence()
    #expect(rig.sent[2]?.last { $0.kind == .renewed }?.unrenewed == [] && rig.closed.isEmpty)
  }

  @Test("reveals lost entries", arguments: ["empty", "restored", "gap"])
  func loss(kind: String) throws {
    var rig = Rig.lane()
    rig.openWorker(2)
    rig.call(1)
    let end: UInt64 = ["empty": 0, "restored": 2][kind] ?? UInt64(rig.log.count)
    try rig.reload(0..<end, nextSequence: kind == "restored" ? nil : 1_000)
    rig.openCaller(fence: rig.fence)
    rig.openCaller(3)
    rig.answerAsMain()
    #expect(rig.closed == [1: .unavailable] && rig.configs(3).count == 1)
  }

  @Test("still reveals a rollback after the log has grown past it, and has a new owner")
  func regrownLog() throws {
    var rig = Rig.lane()
    rig.openWorker(2)
    rig.call(1)
    var lost = try #require(rig.fence)
    lost.sequence = UInt64(rig.log.count + 2)
    try rig.reload()
    rig.openCaller(fence: lost)
    rig.openWorker(2)
    try rig.reload()
    rig.openCaller(3, fence: lost)
    #expect(rig.closed == [1: .unavailable, 3: .unavailable])
  }
}

@Suite("A main queue with lanes") struct MainQueueTests {
  var rig = Rig(named: "acme/echo")

  init() { rig.openWorker(2) }

  @Test("gives a lane its keys, names lanes in use to workers, and is otherwise silent")
  mutating func followers() {
    rig.openFollower(5, hasCallers: false)
    #expect(rig.configs(5).last?.config == rig.engine.config && rig.configs(2).last?.lanes == [])
    rig.send(5, QueueRequest(kind: .renew, hasCallers: true))
    #expect(rig.configs(2).last?.lanes == ["eu"])
    rig.pass(milliseconds: 5_000)
    #expect(rig.sent[5]?.count == 1)
    rig.kill(2)
    #expect(!rig.engine.isIdle)
    rig.send(5, QueueRequest(kind: .renew))
    #expect(rig.engine.isIdle)
  }

  @Test("closes the lanes while an older worker runs")
  mutating func olderWorker() {
    rig.openCaller()
    rig.openFollower(5, hasCallers: true)
    rig.addWorker(3)
    rig.pass(milliseconds: 100)
    #expect(rig.configs(5).last?.lanesClosed == true)
    rig.kill(3)
    rig.pass(milliseconds: 1_000)
    #expect(rig.configs(1).map(\.lanesClosed) == [false, true, false])
  }

  @Test("counts earlier attempts, and leaves one", arguments: [UInt32(1), 2, 9])
  mutating func earlierAttempts(count: UInt32) {
    rig.openCaller()
    rig.submit(1) { $0.earlierAttempts = count }
    rig.answer(.retry)
    #expect(rig.attempts == [count + 1] && rig.endings(1) == (count > 1 ? ["dead_letter"] : []))
  }

  @Test("keeps the routes of a worker that is busy elsewhere")
  mutating func busyElsewhere() {
    rig.openCaller()
    rig.submit(1) { $0.affinity = 9 }
    rig.answer()
    rig.openWorker(3)
    rig.send(2, QueueRequest(kind: .renew, stamp: rig.stamp, busyElsewhere: 1))
    rig.submit(2) { $0.affinity = 9 }
    #expect(rig.status(2).workers == 2 && rig.holders == [2])
  }

  @Test("finds a deadlock with a parent in a lane")
  mutating func deadlock() {
    rig.openCaller()
    rig.openWorker(3, lease: 10_000)
    rig.kill(2)
    rig.renewing = [:]
    rig.send(3, QueueRequest(kind: .renew, stamp: rig.stamp, busyElsewhere: 1))
    rig.submit(1) { $0.parent = 1 << 63 | 5 }
    rig.pass(milliseconds: 2_000)
    #expect(rig.endings(1) == ["no_free_slot"])
  }

  @Test("gives the workers of each caller's region turns")
  mutating func regions() {
    for (id, region) in [(3, "eu"), (4, "us"), (5, "us")] { rig.openWorker(UInt64(id), in: region) }
    rig.openCaller(10)
    rig.openCaller(11, in: "us")
    for number in UInt8(0)...3 {
      rig.submit(number, from: 10 + UInt64(number % 2))
      rig.answer()
    }
    #expect(rig.holders == [2, 4, 3, 5])
  }
}
