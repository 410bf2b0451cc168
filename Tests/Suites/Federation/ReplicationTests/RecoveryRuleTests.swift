import FoundationEssentials
import Testing

/// `make proof` searches the full scope.
private let scope: RecoverySearch.Scope =
  ProcessInfo.processInfo.environment["POSTHOUSE_TEST_HISTORIES"] == nil ? .routine : .full

/// Two rounds of faults on three replicas hide no loss, give no sequence twice and raise no false alarm. Twelve planted
/// rules must each cause their violation.
///
/// The search drives the real engines from a small model of their hosts, under `written` and under `synced`. In each round,
/// each node is intact, crashes, loses power, is rolled back, is empty or is down. The full scope adds restores, every
/// quorum for the writes, and a second round after each step of the first recovery.
///
/// The model has no hand-overs, no late maps, no loss of the metadata, and no snapshot that looks intact. The oracle accepts
/// two limits: an unacknowledged message may appear in the place of one whose loss is reported, and followers prove nothing
/// before their first in-sync mark.
@Suite("The rule of recovery", .timeLimit(.minutes(60))) struct RecoveryRuleTests {
  @Test("Two rounds of faults hide no loss, and raise no false alarm", arguments: [false, true])
  func everyHistory(isSynced: Bool) {
    var search = RecoverySearch(scope, isSynced: isSynced)
    search.run()
    #expect(search.violations == [:])
    #expect(search.histories > 5_000)
  }

  @Test("A wrong rule is found", arguments: RecoveryPlant.allCases)
  func planted(plant: RecoveryPlant) {
    let expected: RecoveryViolation =
      switch plant {
      case .powerCutTrusted, .snapshotTrusted, .followersAlwaysTrusted, .restartClearsDoubt,
        .restartRaisesRank, .winnerSkipsBase:
        .silentLoss
      case .baseNotInMap: .reusedSequence
      case .ownerAlwaysWins: .needlessLoss
      case .crashDoubted, .syncedDoubted: .falseAlarm
      case .ownerWaitsForAll, .failoverNeedsProof: .stuck
      }
    var search = RecoverySearch(.routine, isSynced: plant == .syncedDoubted, plant: plant)
    search.run(until: expected)
    #expect(search.violations[expected] != nil)
  }
}
