import FoundationEssentials
import Testing

/// `make proof` searches the full scope.
private let scope: RecoverySearch.Scope =
  ProcessInfo.processInfo.environment["POSTHOUSE_TEST_HISTORIES"] == nil ? .routine : .full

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
