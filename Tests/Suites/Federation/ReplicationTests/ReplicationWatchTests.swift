import Base
import Testing

@testable import Replication
@testable import Ring

@Suite("An owner measures its replicas' progress and its slots' quorums")
struct ReplicationWatchTests {
  private var sender = ReplicaSender()
  private var progress = ReplicaProgress()

  private func time(_ seconds: Int64) -> Instant { .zero + .seconds(seconds) }

  private mutating func observe(at seconds: Int64, isRefusing: Bool = false) {
    progress.observe(sender, isRefusing: isRefusing, at: time(seconds))
  }

  /// The follower accepts the next request, and answers the claims of these slots.
  private mutating func answer(claims: [UInt16] = []) -> [ReplicaRead] {
    var effects: [ReplicaRead] = []
    _ = sender.next(at: time(1), evenEmpty: true)
    let holdings = claims.map {
      ReplicaHolding(slot: $0, isLater: false, last: 0, mark: 0, isEmpty: true)
    }
    sender.receiveTaken(run: 1, holdings, at: time(1), into: &effects)
    return effects
  }

  /// Claims slot 1, and starts its replica there.
  private mutating func begin(_ start: ReplicaStart) {
    var effects: [ReplicaRead] = []
    for case .compare(_, let ticket) in answer(claims: [1]) {
      sender.receiveStarts([1: start], ticket: ticket, at: time(1), into: &effects)
    }
  }

  @Test("A transfer that starts over makes progress only beyond its furthest point")
  mutating func startsOver() {
    sender.receiveWanted([1: 1])
    observe(at: 1)
    #expect(progress.since == time(1) && !progress.hasProgressed)
    for (seconds, index, since) in [(2, 50, 2), (3, 50, 2), (4, 20, 2), (5, 51, 5)] {
      begin(.behind(UInt64(index)))
      observe(at: Int64(seconds))
      #expect(progress.since == time(Int64(since)) && progress.hasProgressed)
      sender.overflow()
    }
  }

  @Test("A follower that refuses requests is out of sync, and makes no progress")
  mutating func refuses() {
    sender.receiveWanted([1: 1])
    begin(.empty)
    _ = answer()
    observe(at: 1)
    #expect(progress.since == nil)
    observe(at: 2, isRefusing: true)
    observe(at: 70, isRefusing: true)
    #expect(progress.since == time(2) && !progress.hasProgressed)
    observe(at: 71)
    #expect(progress.since == nil)
  }

  @Test("Only a replica that is in sync gets a new rank")
  mutating func ranks() throws {
    sender.receiveWanted([1: 1, 2: 1])
    begin(.empty)
    _ = answer()
    sender.position = 9
    sender.renewRanks(of: [1, 2])
    let request = sender.next(at: time(1))
    #expect(try #require(request).steps == [.inSync(1, position: 9)])
  }

  @Test(
    "A slot lacks its quorum after 5 s, or at once when its followers are stalled",
    arguments: [
      ([ReplicaVote.has(1), .missing], [Int](), "", ""),
      ([.has(1), .has(1)], [0], "", ""),
      ([.missing], [0], "", ""),
      ([.has(1), .has(1)], [0, 1], "blocked", "blocked"),
      ([.missing, .missing], [], "", "blocked"),
      ([.has(1), .missing], [0], "", "blocked"),
      ([.learner, .learner], [], "", "alone"),
      ([.exempt, .exempt], [], "", "alone"),
      ([.exempt, .missing], [1], "", "alone"),
    ] as [([ReplicaVote], [Int], String, String)])
  func quorum(votes: [ReplicaVote], stalled: [Int], atOnce: String, later: String) {
    var watch = QuorumWatch()
    func sample(_ votes: [ReplicaVote], _ stalled: [Int], at seconds: Int64) -> String {
      watch.observe(1, votes: votes, stalled: stalled, at: time(seconds))
      let counts = watch.finishSample()
      return counts.blocked > 0 ? "blocked" : counts.alone > 0 ? "alone" : ""
    }
    #expect(sample(votes, stalled, at: 0) == atOnce)
    #expect(sample(votes, stalled, at: 5) == later)
    #expect(sample([.has(2), .has(2)], [], at: 6) == "")
    #expect(sample(votes, stalled, at: 7) == atOnce)
  }
}
