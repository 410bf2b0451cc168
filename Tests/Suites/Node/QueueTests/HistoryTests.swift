import Activity
import AdminMessages
import Base
import ChannelMessages
import Queue
import Testing

extension Rig {
  var totals: QueueFacts.Totals { mutating get { engine.facts(at: now).totals } }

  func activity(_ state: String = "", limit: UInt32 = 1_000) throws -> AdminQueueActivity {
    let selection = try CallSelection(AdminCallFilter(state: state, limit: limit))
    return AdminQueueActivity(merging: [engine.activity(selection, at: now)], limit: Int(limit))
  }

  func record(_ number: UInt8) throws -> AdminCallRecord {
    try #require(engine.calls(CallSelection(id: Self.id(number)), at: now).mergedByCall.first)
  }

  /// Runs a call until the queue no longer stores it.
  mutating func run(_ number: UInt8, _ outcome: QueueOutcome = .unspecified, milliseconds: Int = 0)
  {
    submit(number)
    pass(milliseconds: milliseconds)
    answer { $0.outcome = outcome }
    send(1, QueueRequest(kind: .finish, id: Self.id(number), tag: 5))
  }

  /// A skill without a worker, for which call 1 waits in its caller.
  static func unserved() -> Rig {
    var rig = Rig(named: "acme/echo")
    rig.openCaller()
    rig.send(1, QueueRequest(kind: .renew, unsent: [id(1), [1, 2]]))
    return rig
  }
}

@Suite struct HistoryTests {
  @Test func outcomesSplitCompletedAndFailed() throws {
    var rig = Rig()
    rig.run(1)
    rig.run(2, .error)
    rig.run(3, .refusal)
    rig.submit(4)
    rig.answer(.reject)
    rig.submit(5)
    rig.send(1, QueueRequest(kind: .cancel, id: Rig.id(5), tag: 5))
    rig.submit(6, seconds: 1)
    rig.pass(milliseconds: 1_200)
    let states = ["succeeded", "errored", "refused", "dead", "cancelled", "expired"]
    #expect(try (1...6).map { try rig.record($0).state } == states)
    let totals = rig.totals
    #expect(CallOutcome.allCases.map { totals.outcomes[$0] } == [1, 1, 1, 0, 1, 1, 1, 0])
    #expect(totals.completed == 3 && totals.failed == 3)
    #expect(try rig.activity("failed").calls.map(\.events.count) == [3, 3, 3, 3, 3])
    #expect(try rig.activity(limit: 5).moreCalls)
    #expect(try !rig.activity(limit: 6).moreCalls)
  }

  @Test func theAnswerOfAnOldWorkerIsUnknown() throws {
    var rig = Rig(slots: 0)
    rig.attach(3, "acme", QueueRequest(kind: .open, milliseconds: 1_000, worker: 3, slots: 1))
    rig.configure(callers: [], by: 3)
    rig.run(1)
    #expect(try rig.record(1).state == "unknown")
    #expect(try rig.record(1).worker == "0000000000000003")
  }

  @Test func aTimelineNamesEachAttemptsWorker() throws {
    var rig = Rig()
    rig.submit(1)
    rig.renewing[2] = nil
    rig.addWorker(3)
    rig.pass(milliseconds: 1_500)
    rig.answer(.retry) { $0.reason = "busy\n" }
    rig.pass(milliseconds: 700)
    rig.answer()
    let events = try rig.record(1).events
    let kinds = ["submitted", "leased", "lease_lost", "leased", "retried", "leased", "finished"]
    #expect(events.map(\.kind) == kinds)
    #expect(events.map(\.attempt) == [0, 1, 1, 2, 2, 3, 3])
    #expect(String(events.compactMap(\.workerID.last)) == "22333")
    #expect(events[4].detail == "busy?")
    #expect(rig.totals.ran.count == 2)
    #expect(try rig.activity().workers.map(\.lostLeases) == [1, 0])
  }

  @Test func aDelayIsNotAWait() throws {
    var rig = Rig()
    rig.submit(1)
    rig.submit(2) { $0.delayMs = 500 }
    #expect(try rig.record(2).state == "delayed")
    rig.pass(milliseconds: 800)
    rig.answer()
    rig.pass(milliseconds: 200)
    rig.answer()
    #expect(try rig.record(2).waitedNs == 300_000_000)
    #expect(try rig.record(2).ranNs == 200_000_000)
    #expect(rig.totals.waited.sumMicroseconds == 300_000)
    #expect(try rig.activity().series.map(\.runMaxUs) == [800_000])
  }

  @Test func endlessRetriesKeepTheFirstAndTheLatestEvents() throws {
    var rig = Rig()
    rig.submit(1)
    for _ in 0..<20 { rig.answer(.release) { $0.begun = true } }
    let record = try rig.record(1)
    #expect(record.events.count == 13 && record.omittedEvents == 29)
    #expect(record.events.first?.kind == "submitted" && record.events.last?.attempt == 21)
  }

  @Test func goodCallsDoNotPushOutFailedAndSlowOnes() throws {
    var rig = Rig()
    rig.run(1, .error)
    rig.run(2, milliseconds: 1_000)
    for number in UInt8(3)...255 { rig.run(number) }
    #expect(rig.engine.history.usage.calls == 202)
    #expect(try rig.activity("slow").calls.map(\.id) == [Text.hex(Rig.id(2))])
    rig.engine.history.shrink(to: 4)
    #expect(try rig.activity().calls.map { $0.id.prefix(2) }.sorted() == ["01", "02", "fe", "ff"])
  }

  @Test func aHistoryThatIsOffStillCountsAndListsOpenCalls() throws {
    var rig = Rig()
    rig.engine.history = QueueHistory(recordsCalls: false)
    rig.run(1, .error)
    rig.submit(2)
    #expect(try rig.activity().calls.map(\.state) == ["running"])
    #expect(try rig.activity().historyOff)
    #expect(rig.totals.outcomes[.errored] == 1)
  }

  @Test func aFailoverKeepsOpenCallsAndDeadLetters() throws {
    var rig = Rig()
    rig.run(1)
    rig.submit(2)
    rig.answer(.reject)
    rig.submit(3)
    rig.submit(4)
    rig.pass(milliseconds: 300)
    try rig.failOver()
    #expect(try rig.activity().calls.map(\.state) == ["waiting", "running", "dead"])
    #expect(try rig.record(4).waitedNs == 300_000_000)
    rig.openWorker(2)
    rig.answer(call: 3)
    #expect(try rig.record(3).events.map(\.kind) == ["submitted", "reloaded", "finished"])
    #expect(try rig.record(3).state == "succeeded")
    #expect(rig.totals.ran.count == 0)
  }

  @Test func aRevivedDeadLetterHasOneTimeline() throws {
    var rig = Rig()
    rig.submit(1)
    rig.answer(.reject)
    rig.pass(milliseconds: 100)
    rig.engine.change(.retry(.dead), token: 1, at: rig.now)
    rig.settle()
    let record = try rig.record(1)
    #expect(record.events.map(\.kind) == ["submitted", "leased", "finished", "revived", "leased"])
    #expect(record.state == "running")
  }

  @Test func aCallThatLeavesItsLaneCountsOnce() throws {
    var lane = Rig.lane()
    lane.pass(milliseconds: 100)
    lane.call(1)
    lane.answerAsMain { $0.lanesClosed = true }
    var main = Rig()
    main.submit(1) { $0.formerLane = "eu" }
    main.answer()
    let calls = try AdminQueueActivity(merging: [main.activity(), lane.activity()], limit: 9).calls
    #expect(calls.map(\.state) == ["succeeded"])
    #expect(
      calls[0].events.map(\.kind) == ["submitted", "finished", "moved", "leased", "finished"])
    #expect(lane.totals.outcomes == OutcomeCounts())
  }

  @Test func aWorkersTextsAreBoundedAndPrintable() throws {
    var rig = Rig(named: "acme/echo")
    var open = QueueRequest(kind: .open, milliseconds: 1_000, worker: 3, slots: 1)
    open.workerName = "a\u{1b}[2J\u{202e}é"
    open.workerVersion = String(repeating: "€", count: 100)
    rig.attach(3, "acme", open)
    let worker = try #require(rig.activity().workers.first)
    #expect(worker.name == "a?[2J?é" && worker.version.utf8.count == 63)
    #expect(worker.state == "joining")
  }

  @Test func departedWorkersAreListedUntilTheyReturn() throws {
    var rig = Rig()
    rig.run(1)
    rig.engine.detach(2, at: rig.now)
    rig.pass(milliseconds: 1_000)
    #expect(try rig.activity().workers.map(\.state) == ["gone"])
    rig.addWorker(2)
    #expect(try rig.activity().workers.map { "\($0.state) \($0.answered)" } == ["healthy 1"])
    for id in UInt64(3)...30 {
      rig.addWorker(id)
      rig.engine.detach(id, at: rig.now)
    }
    #expect(try rig.activity().workers.count == 17)
    rig.now.monotonic = rig.now.monotonic + .minutes(61)
    #expect(try rig.activity().workers.count == 1)
  }

  @Test func aCallToAnUnservedSkillIsVisibleAndWritesNothing() throws {
    var rig = Rig.unserved()
    #expect(try rig.activity().calls.map(\.state) == ["unsent"])
    rig.pass(milliseconds: 4_000)
    #expect(try rig.record(1).state == "unserved")
    #expect(rig.log.isEmpty)
  }

  @Test func theFirstWorkerContinuesAnUnsentCall() throws {
    var rig = Rig.unserved()
    rig.pass(milliseconds: 500)
    rig.addWorker(2)
    rig.run(1)
    #expect(try rig.record(1).events.map(\.kind) == ["unsent", "submitted", "leased", "finished"])
    #expect(try rig.record(1).waitedNs == 500_000_000)
    #expect(!rig.engine.history.isUnserved)
  }

  @Test func oneTenantsNamesDoNotPushOutAnothers() {
    let rig = Rig.unserved()
    var retired = RetiredHistories<Void>()
    let quiet = QueueName("quiet/echo")!
    retired.add(rig.engine.history, of: quiet, log: (), at: rig.now)
    for number in 0..<1_300 {
      let name = QueueName("org\(number / 130)/s\(number)")!
      retired.add(rig.engine.history, of: name, log: (), at: rig.now)
      if number == 129 { #expect(retired.unserved.count == 129) }
    }
    #expect(retired.callCount == 1_024 && retired[quiet] != nil)
    retired.shrink(quiet, to: 0)
    #expect(retired.callCount == 1_023)
    retired.sweep(at: rig.now.monotonic + .minutes(60)) { _, _ in false }
    #expect(retired.isEmpty && retired.callCount == 0)
  }

  @Test func theBudgetCutsTheLeastRecentQueuesDownToAnEqualShare() {
    let usages = [2, 30, 30].enumerated().map { name, calls in
      var rig = Rig()
      rig.pass(milliseconds: 100 * name)
      for _ in 0..<calls { rig.run(1) }
      return (name: name, usage: rig.engine.history.usage)
    }
    #expect(HistoryBudget(callsOfNode: 62, loops: 1).cuts(among: usages).isEmpty)
    let cuts = HistoryBudget(callsOfNode: 64, loops: 2).cuts(among: usages)
    #expect(cuts.map { [$0.name, $0.calls] } == [[1, 5], [2, 21]])
  }

  @Test func theSeriesIsBoundedAndSurvivesAStepBack() throws {
    var rig = Rig()
    for _ in 0..<70 {
      rig.now.wall = rig.now.wall + .seconds(15)
      rig.run(1)
    }
    #expect(try rig.activity().series.count == 60)
    #expect(rig.engine.figures(at: rig.now).recent?.finished == 20)
    rig.now.wall = rig.now.wall + .seconds(-30)
    rig.run(1)
    #expect(try rig.activity().series.suffix(2).map(\.finished) == [1, 2])
  }

  @Test(arguments: [AdminCallFilter(id: "abcd"), .init(id: "x"), .init(state: "broken")])
  func aBadFilterIsRefused(filter: AdminCallFilter) {
    #expect(throws: Fault.self) { try CallSelection(filter) }
  }

  @Test func bucketsIncludeTheirBounds() {
    var histogram = DurationHistogram()
    for time: Int64 in [1_000, 1_001, 5_000, 400_000_000] { histogram.add(microseconds: time) }
    let durations = AdminDurations(counts: histogram.counts.map { UInt64($0) })
    #expect(histogram.counts.prefix(3) == [1, 2, 0] && histogram.counts.last == 1)
    #expect([0.5, 1].map(durations.quantileNs) == [3_000_000, 300_000_000_000])
    #expect(AdminDurations().quantileNs(0.5) == nil)
  }
}
