import Activity
import AdminMessages
import Base
import ChannelMessages
import Queue
import Testing

extension Rig {
  /// The causes, with `!` for a warning.
  fileprivate mutating func diagnose() -> [String] {
    let facts = engine.facts(at: now)
    let queue = AdminQueue(
      workers: UInt64(facts.workers), slots: UInt64(facts.slots), waiting: UInt64(facts.waiting),
      running: UInt64(facts.running), figures: engine.figures(at: now))
    return SkillDiagnosis(queue).findings.map { $0.cause.title + ($0.isWarning ? "!" : "") }
  }
}

/// Each test plants one cause in a real engine.
@Suite struct DiagnosisTests {
  @Test func rareErrorsAndDelayedCallsAreNoProblem() {
    var rig = Rig()
    for number in UInt8(1)...11 { rig.run(number, number == 1 ? .error : .unspecified) }
    rig.submit(12) { $0.delayMs = 60_000 }
    rig.pass(milliseconds: 2_000)
    #expect(rig.diagnose() == [])
  }

  @Test func aMissingWorkerWarnsOnlyWhileCallsWait() {
    var rig = Rig()
    rig.engine.detach(2, at: rig.now)
    #expect(rig.diagnose() == ["no worker"])
    rig.submit(1)
    rig.pass(milliseconds: 2_000)
    #expect(rig.diagnose() == ["no worker!"])
    rig = .unserved()
    #expect(rig.diagnose() == ["no worker!"])
  }

  @Test func aFrozenWorkerIsNeitherMissingNorSlow() {
    var rig = Rig()
    rig.submit(1)
    rig.renewing[2] = nil
    rig.pass(milliseconds: 3_000)
    #expect(rig.diagnose() == ["frozen worker!"])
    rig.addWorker(3)
    #expect(rig.diagnose() == ["frozen worker!"])
    rig.engine.detach(2, at: rig.now)
    #expect(rig.diagnose() == ["frozen worker"])
  }

  @Test(arguments: [true, false]) func onlyAPausedWorkerWithoutSlotsIsFrozen(paused: Bool) {
    var rig = Rig()
    rig.send(2, QueueRequest(kind: .renew, stamp: rig.stamp, paused: paused))
    #expect(rig.diagnose() == [paused ? "frozen worker!" : "no worker"])
  }

  @Test func aFailingHandlerShowsForFiveMinutes() {
    var rig = Rig()
    for number in UInt8(1)...3 { rig.run(number, .error) }
    #expect(rig.diagnose() == ["failing handler!"])
    rig.now.wall = rig.now.wall + .minutes(5)
    #expect(rig.diagnose() == [])
  }

  @Test(arguments: [true, false]) func onlyARetryThatCountsIsAFailure(counts: Bool) {
    var rig = Rig()
    rig.submit(1)
    rig.answer(.retry) { $0.uncounted = !counts }
    #expect(rig.diagnose() == [])
    let recent = rig.engine.figures(at: rig.now).recent ?? AdminQueuePoint()
    let thrice = AdminQueueFigures(recent: recent.adding(recent).adding(recent))
    let verdict = SkillDiagnosis(AdminQueue(workers: 1, figures: thrice)).verdict
    #expect(verdict == (counts ? "failing_handler" : "ok"))
  }

  @Test(arguments: [true, false]) func manyQuickCallsAreABacklog(grouped: Bool) {
    var rig = Rig()
    for number in UInt8(1)...20 {
      rig.submit(number) {
        $0.grouped = grouped
        $0.affinity = grouped ? 1 : 0
      }
    }
    for _ in 0..<12 {
      rig.pass(milliseconds: 200)
      rig.answer()
    }
    #expect(rig.diagnose() == ["backlog"])
  }

  @Test func aSlowHandlerComesBeforeTheBacklogThatItCauses() {
    var rig = Rig()
    rig.submit(1)
    rig.submit(2)
    rig.pass(milliseconds: 3_000)
    #expect(rig.diagnose() == ["slow handler", "backlog"])
    rig.answer()
    #expect(rig.diagnose() == ["slow handler"])
  }

  @Test func theFailuresOfALaneCount() {
    let main = Rig()
    var lane = Rig.lane()
    lane.openWorker(2)
    lane.call(1)
    lane.repeatFence()
    lane.answer { $0.outcome = .error }
    let sum = main.engine.figures(at: main.now).merged(with: lane.engine.figures(at: lane.now))
    #expect(SkillDiagnosis(AdminQueue(workers: 1, figures: sum)).verdict == "failing_handler")
    #expect(sum.outcomes?.errored == 1 && sum.ran?.count == 1)
  }

  @Test func aNodeWithoutFiguresStillShowsABacklog() {
    let queue = AdminQueue(workers: 1, waiting: 9, oldestWaitingNs: 90_000_000_000)
    #expect(SkillDiagnosis(queue).verdict == "backlog")
  }

  @Test func aPausedQueueIsNoBacklog() {
    var rig = Rig()
    rig.engine.change(.pause, token: 1, at: rig.now)
    rig.submit(1)
    rig.pass(milliseconds: 2_000)
    #expect(rig.diagnose() == ["paused"])
    rig.pass(milliseconds: 60_000)
    rig.engine.detach(2, at: rig.now)
    #expect(rig.diagnose() == ["paused!", "no worker"])
  }

  @Test(arguments: [true, false]) func aLimitIsNoBacklog(isRate: Bool) {
    var load = LoadRig()
    if isRate { load.config.rate = 2.3 } else { load.config.maxRunning = 1 }
    load.addWorker(10)
    load.submit(100)
    load.pass(milliseconds: 2_000)
    // The queue may be asked between two ticks.
    load.pass(milliseconds: 1_000) { #expect($0.rig.diagnose() == ["at limit"]) }
  }

  @Test func aRemovedTenantsCallsAreBlocked() {
    var rig = Rig()
    rig.configure(callers: ["globex"])
    rig.attach(3, "globex")
    rig.submit(1)
    rig.submit(2, from: 3) { $0.keyed = true }
    rig.configure(callers: [])
    rig.answer()
    rig.pass(milliseconds: 2_000)
    #expect(rig.diagnose() == ["blocked calls"])
  }

  @Test(arguments: ["tenant", "attempts", "refused"]) func blockedCallsHideNoBacklog(kind: String) {
    let figures = AdminQueueFigures(longestWaitNs: 2_000_000_000, obstacles: [.init(kind: kind)])
    var queue = AdminQueue(workers: 1, waiting: 2, figures: figures)
    #expect(SkillDiagnosis(queue).findings.map(\.cause) == [.blockedCalls])
    queue.figures?.obstacles.append(.init(kind: "no_slot"))
    #expect(SkillDiagnosis(queue).findings.map(\.cause) == [.blockedCalls, .backlog])
  }

  @Test func aWorkerThatIsSetAsideIsNamedFirst() {
    var load = LoadRig()
    load.addWorker(10, slots: 1)
    load.addWorker(11, slots: 4, release: 2) { _ in .init(milliseconds: 10, outcome: .error) }
    load.submit(100)
    load.pass(milliseconds: 3_000)
    let figures = load.rig.engine.figures(at: load.rig.now)
    let finding = SkillDiagnosis(AdminQueue(name: "a/b", workers: 2, figures: figures)).findings
      .first
    #expect(finding?.text.contains("w11 of version 2") == true)
    #expect(
      finding?.command
        == "posthouse queue retry a/b --failed --worker-version '2 (posthouse 0.4.0)'")
    #expect(load.rig.engine.facts(at: load.rig.now).setAsideWorkers == 1)
  }
}
