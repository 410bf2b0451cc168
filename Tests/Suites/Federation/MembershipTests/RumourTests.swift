import Base
import Testing

@testable import Membership

/// A rumour is another node's report that a member is suspect or dead.
@Suite("Rumours about members", .timeLimit(.minutes(5)))
struct RumourTests {
  private func gossip(from node: Int, _ updates: [MemberUpdate] = []) -> MemberPacket {
    let sender = Member(id: Pool.id(node), address: Pool.address(node))
    return MemberPacket(sender: sender, message: .gossip, updates: updates)
  }

  /// Node 0 gets a packet of node 2, and then node 3's rumour about node 2.
  private func spreadRumour(_ state: MemberState, in pool: inout Pool) {
    let member = Member(id: Pool.id(2), address: Pool.address(2), state: state)
    for packet in [gossip(from: 2), gossip(from: 3, [MemberUpdate(member, by: Pool.id(3))])] {
      pool.act(0) { $0.receive(packet, at: $1, into: &$2) }
    }
  }

  @Test(
    "A member that has just sent a packet stays alive, and gets the rumour to refute it",
    arguments: [MemberState.suspect, .dead])
  func outdated(_ state: MemberState) {
    var pool = Pool(5, seed: 1)
    pool.run(milliseconds: 5_000)
    spreadRumour(state, in: &pool)
    let seen: MemberState? = pool.nodes[0].engine?.member(Pool.id(2))?.state
    #expect(seen == .alive)
    pool.run(milliseconds: 10)
    let incarnation: UInt64? = pool.nodes[2].engine?.me.incarnation
    #expect(incarnation == 2)
  }

  @Test("A packet that has waited for a stalled node does not show that its sender is alive")
  func stalled() {
    var pool = Pool(5, seed: 1)
    pool.run(milliseconds: 5_000)
    pool.stop(2)
    pool.pause(0, milliseconds: 10_000)
    pool.run(milliseconds: 9_999)
    spreadRumour(.dead, in: &pool)
    let seen: MemberState? = pool.nodes[0].engine?.member(Pool.id(2))?.state
    #expect(seen == .dead)
  }

  /// A node that was busy probing the other regions may have no recent packet of a neighbour. It then believes the rumour, as
  /// it cannot tell it from the news of a real crash.
  @Test(
    "The nodes of a region that was cut off rarely declare each other dead when it reconnects",
    arguments: [40, 50, 60] as [Int64])
  func reconnection(afterSeconds seconds: Int64) {
    var failedSeeds: [UInt64] = []
    for seed in 0..<UInt64(12) {
      var pool = Pool(9, profile: .wan, seed: seed)
      pool.run(milliseconds: 30_000)
      for inside in 0..<3 {
        for outside in 3..<9 { pool.cut.formUnion([[inside, outside], [outside, inside]]) }
      }
      pool.run(milliseconds: seconds * 1_000)
      pool.cut = []
      pool.run(milliseconds: 90_000)
      let region: [NodeID] = (0..<3).map(Pool.id)
      let dead: [NodeID] = (0..<3).flatMap { Array(pool.nodes[$0].deaths.keys) }
      if dead.contains(where: region.contains) { failedSeeds.append(seed) }
      #expect(pool.allSee(alive: Array(0..<9)), "seed \(seed)")
    }
    #expect(failedSeeds.count <= 1, "\(failedSeeds)")
  }

  @Test("All nodes believe a real death within a second of the first verdict", arguments: 1...8)
  func realDeath(seed: Int) {
    var pool = Pool(9, seed: UInt64(seed))
    pool.run(milliseconds: 10_000)
    pool.stop(2)
    pool.run(milliseconds: 60_000) { $0.deaths > 0 }
    pool.run(milliseconds: 1_000)
    #expect(pool.allSee(2, .dead))
  }
}
