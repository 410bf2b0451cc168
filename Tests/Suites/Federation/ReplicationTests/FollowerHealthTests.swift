import Base
import Replication
import Ring
import Testing

@Suite("The health of a follower") struct FollowerHealthTests {
  private func time(_ milliseconds: Int64) -> Instant { .zero + .milliseconds(milliseconds) }

  @Test("One failed call keeps slots back only until its repetition is answered") func hiccup() {
    var health = FollowerHealth()
    health.noteProblem("unreachable", at: time(1_000))
    #expect(!health.isSteady(at: time(1_100)) && !health.isBehind(at: time(1_100)))
    #expect(health.isUnreachable(at: time(1_100), called: nil, hasRequest: true))
    health.noteAnswer(toCallAt: time(1_250), at: time(1_260))
    #expect(health.isSteady(at: time(1_260)))
  }

  @Test("A follower that was away must answer for two seconds", arguments: [false, true])
  func absence(callsFailed: Bool) {
    var health = FollowerHealth()
    if callsFailed {
      for at in [1_000, 3_900] as [Int64] { health.noteProblem("unreachable", at: time(at)) }
      #expect(health.isBehind(at: time(3_900)))
    }
    health.noteAnswer(toCallAt: time(callsFailed ? 3_990 : 1_000), at: time(4_000))
    #expect(!health.isBehind(at: time(4_000)))
    #expect(health.isUnreachable(at: time(5_999), called: nil, hasRequest: false))
    #expect(health.isSteady(at: time(6_000)))
  }

  @Test("A follower is stalled after two seconds of silence or of refusals") func stalled() {
    var health = FollowerHealth()
    #expect(!health.isStalled(at: time(2_000), called: .zero))
    #expect(health.isStalled(at: time(2_001), called: .zero))
    health.noteProblem("its disk is full", at: time(3_000))
    #expect(!health.isStalled(at: time(5_000), called: nil))
    #expect(health.isStalled(at: time(5_001), called: nil))
  }

  @Test("An overdue call means absence, and a refusal does not") func away() {
    var health = FollowerHealth()
    #expect(!health.isUnreachable(at: time(750), called: .zero, hasRequest: true))
    #expect(health.isUnreachable(at: time(751), called: .zero, hasRequest: true))
    health.noteProblem("it keeps no copies", at: time(800))
    #expect(!health.isUnreachable(at: time(900), called: nil, hasRequest: false))
  }
}
