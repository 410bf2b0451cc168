import Base
import Replication
import Ring
import Testing

@Suite("The pace of requests to a follower") struct FollowerPaceTests {
  /// A follower that has answered many calls after this time; its last call was at second 100.
  private func follower(answeringAfter milliseconds: Int64) -> FollowerPace {
    var pace = FollowerPace()
    for second in Int64(1)...100 {
      pace.noteCall(at: .zero + .seconds(second))
      pace.noteAnswer(after: .milliseconds(milliseconds))
    }
    return pace
  }

  @Test(
    "A spare follower rests longer the slower it answers, within bounds",
    arguments: [(0, 10), (1, 10), (3, 24), (5, 40), (80, 40)] as [(Int64, Int64)])
  func spare(answer: Int64, rest: Int64) {
    let pace = follower(answeringAfter: answer)
    let error = (pace.batchDue - pace.lastCall).nanoseconds - rest * 1_000_000
    #expect(abs(error) < 10_000)
  }

  @Test("A follower that a majority needs does not rest") func needed() {
    var pace = follower(answeringAfter: 80)
    pace.isNeeded = true
    #expect(pace.batchDue == pace.lastCall)
  }

  @Test("A call that is overdue counts as the follower's delay") func overdue() {
    let pace = follower(answeringAfter: 1)
    let later = pace.lastCall + .milliseconds(30)
    #expect(pace.delay(at: later, called: pace.lastCall) == 30_000_000)
    #expect(pace.delay(at: later, called: nil) <= 1_000_000)
  }
}
