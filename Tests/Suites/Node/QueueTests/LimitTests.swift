import Base
import ChannelMessages
import Queue
import Testing

/// With other tests, this suite proves the following. An overloaded skill answers 90 % of what it can, and its limits hold
/// over all workers and regions.
struct LimitTests {
  private var load = LoadRig()

  @Test("The rate is reached, and no second exceeds it", arguments: [0.5, 1, 2.5, 20, 200])
  mutating func rate(rate: Double) {
    load.config.rate = rate
    for id in UInt64(10)...12 { load.addWorker(id) }
    load.submit(Int(rate * 12) + 2)
    load.pass(milliseconds: 10_000)
    let times = load.starts.map(\.time)
    #expect(zip(times, times.dropFirst(Int(rate + 0.5))).allSatisfy { $1 - $0 >= 1_000 })
    #expect((rate * 9.5...rate * 10.2 + 1).contains(Double(times.count)))
    #expect(load.obstacles() == ["rate"])
  }

  @Test mutating func runningCallsAreLimitedOverAllWorkers() {
    load.config.maxRunning = 3
    for id in UInt64(10)...11 { load.addWorker(id) }
    load.submit(7)
    #expect(load.status(6).reason.contains("max_running"))
    load.pass(milliseconds: 300)
    #expect(load.starts.map(\.time) == [0, 0, 0, 100, 100, 100, 200])
  }

  @Test mutating func aCancelledHandlerCountsAsRunningUntilItHasEnded() {
    load.config.maxRunning = 1
    for id in UInt64(10)...11 { load.addWorker(id) }
    load.submit(2)
    load.rig.send(1, QueueRequest(kind: .cancel, id: LoadRig.id(0)))
    load.rig.send(10, QueueRequest(kind: .renew, slots: 15, lingering: 1))
    #expect(load.rig.holders == [10])
    load.rig.send(10, QueueRequest(kind: .renew, slots: 16))
    #expect(load.rig.holders == [10, 11])
  }

  @Test mutating func aCancelledHandlerCountsThroughAFailoverAndAtAStoppingWorker() throws {
    load.config.maxRunning = 1
    load.addWorker(10)
    load.submit(2)
    load.rig.send(1, QueueRequest(kind: .cancel, id: LoadRig.id(0)))
    try load.rig.failOver()
    for id in UInt64(11)...12 { load.addWorker(id) }
    load.rig.renewing[11] = 0
    load.rig.renewals[11] = QueueRequest(kind: .renew, stoppingHandlers: 1)
    load.rig.pass(milliseconds: 8_000)
    #expect(load.rig.holders == [10])
    load.drain(11)
    #expect(load.rig.holders == [10, 12])
  }

  @Test mutating func aNestedCallThatTheLimitBlocksForEverFails() {
    load.config.maxRunning = 1
    load.addWorker(10) { _ in .init(milliseconds: 60_000) }
    load.submit()
    let parent = load.rig.leases[0].response.tag
    load.submit { $0.parent = parent }
    load.pass(milliseconds: 2_000)
    #expect(load.rig.endings(1) == ["no_free_slot"])
  }

  @Test mutating func aHandlersPauseStopsAllWorkersAndEndsGradually() {
    for id in UInt64(10)...11 { load.addWorker(id) { _ in .init(milliseconds: 60_000) } }
    load.rig.send(10, QueueRequest(kind: .throttle, milliseconds: 2_000))
    load.submit(4)
    #expect(load.obstacles() == ["throttled"])
    load.pass(milliseconds: 4_000)
    #expect(load.starts.map(\.time) == [2_000, 2_500, 3_000, 3_000])
  }

  @Test(arguments: [false, true]) mutating func aHandlersPauseOutlastsAFailover(resumes: Bool)
    throws
  {
    load.addWorker(10)
    load.rig.send(10, QueueRequest(kind: .throttle, milliseconds: 5_000))
    load.submit()
    if resumes { load.drain(10) }
    if resumes { load.change(.resume) }
    try load.rig.failOver()
    load.addWorker(11)
    load.pass(milliseconds: 6_000)
    #expect(load.starts.map(\.time) == [resumes ? 0 : 6_000])
  }

  @Test(arguments: [false, true]) mutating func aRateOutlastsAFailoverAndNewTerms(failsOver: Bool)
    throws
  {
    load.config.rate = 0.2
    load.addWorker(10)
    load.submit(2)
    load.pass(milliseconds: 1_000)
    if failsOver { try load.rig.failOver() } else { load.config.rate = 0.25 }
    load.addWorker(11)
    load.pass(milliseconds: 6_000)
    #expect(load.starts.map(\.time) == [0, failsOver ? 6_000 : 4_000])
  }

  @Test mutating func aPauseOutlastsAFailoverAndNewTerms() throws {
    load.addWorker(10)
    load.change(.pause)
    load.submit()
    try load.rig.failOver()
    load.config.maxAttempts = 4
    load.addWorker(11)
    load.pass(milliseconds: 1_000)
    #expect(load.starts.isEmpty && load.status(0).reason.hasSuffix("the queue is paused"))
    load.change(.resume)
    #expect(load.rig.holders == [11])
  }

  @Test func aLaneCopiesThePauseAndClosesUnderALimit() {
    var lane = Rig.lane()
    lane.openWorker(2)
    lane.answerAsMain { $0.config?.paused = true }
    lane.call(1)
    #expect(lane.leases.isEmpty && lane.endings(1) == [])
    lane.answerAsMain { $0.config?.rate = 5 }
    #expect(lane.leases.isEmpty && lane.endings(1) == ["lane_closed"])
  }

  @Test(arguments: [-1, .nan, .infinity, 1e-30]) mutating func aBadRateIsRefused(rate: Double) {
    load.config.rate = rate
    load.addWorker(10)
    #expect(load.rig.closed[10] == .badRequest)
  }
}
