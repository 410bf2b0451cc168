import Queue
import QueueSim
import Testing

/// With other tests, this suite proves the following. A call has one result and a lease one holder, while owners fail over
/// and workers freeze, hang and crash; no call waits beside a free worker. No call starts against its worker's options, also
/// beside agents and nodes of 0.3.0; a refused call goes to another release.
@Suite("Two releases in a rollout", .timeLimit(.minutes(10))) struct RolloutTests {
  @Test("Every history of four events keeps the rule for starting a call", arguments: Rollout.all)
  func everyHistory(of rollout: Rollout) {
    let findings = rollout.explore(depth: 4)
    #expect(findings.violation == nil)
    #expect(findings.histories > 200)
  }

  @Test("The histories have every event")
  func coverage() {
    let events = Rollout.all.flatMap { $0.explore(depth: 1).events }
    #expect(Set(events) == Set(Rollout.Event.allCases))
  }

  @Test(
    "The search finds a planted bug",
    arguments: [QueueFault.workerTermsIgnored, .deploymentRepeatsAttempt, .leaseNeverExpires])
  func planted(fault: QueueFault) {
    #expect(Rollout.all.contains { $0.explore(depth: 2, fault: fault).violation != nil })
  }
}
