import Ring
import Testing

@testable import Replication

@Suite("Majorities of copies") struct QuorumTests {
  static let cases: [([ReplicaVote], UInt64?)] = [
    ([], .max), ([.missing], .max), ([.missing, .missing], nil), ([.has(3), .missing], 3),
    ([.has(3), .has(8)], 8), ([.has(3), .missing, .missing], nil),
    ([.has(3), .has(8), .has(5), .missing], 5), ([.exempt, .missing], .max),
    ([.learner, .missing], nil), ([.learner, .has(3)], 3), ([.learner, .learner], .max),
  ]

  @Test("reach the position that more than half of the copies have", arguments: cases)
  func positions(votes: [ReplicaVote], position: UInt64?) {
    #expect(ReplicaVote.quorum(of: votes) == position)
  }

  @Test("release each write once by its slot's watermark, and each request with its last slot")
  func waits() {
    var quorum = CommitWaits()
    for (slot, position) in [(4, 10), (5, 10), (4, 20)] as [(UInt16, UInt64)] {
      quorum.addWrite(to: slot, at: position, isOwned: true)
    }
    quorum.add(1, for: [4, 5], position: 10)
    func release(_ committed: [UInt16: UInt64]) -> String {
      let (watermarks, waiters) = quorum.release { committed[$0] }
      return
        "\(watermarks.map { "\($0.slot)@\($0.position)" }.sorted().joined(separator: " ")) \(waiters)"
    }
    #expect(release([4: 9, 6: 99]) == " []")
    #expect(release([4: 15]) == "4@15 []")
    #expect(release([4: 15]) == " []")
    #expect(release([4: 20, 5: 10]) == "4@20 5@10 [1]")
    #expect(quorum.slotCount == 0)
  }
}
