import Base
import Testing

@testable import Ring

@Suite("The intent rises by itself, and falls only when an operator accepts that")
struct IntentTests {
  private func map(_ regions: String...) throws -> RingMap {
    try RingLedger(regions: regions, slotBits: 4).current
  }

  @Test("One node intends one replica, and a second node all of the ring's")
  func growth() throws {
    #expect(RingIntent().raised(by: try map("").nodes) == RingIntent())
    #expect(RingIntent().replicas(of: 3) == 1)
    let pair: RingIntent = RingIntent().raised(by: try map("", "").nodes)
    #expect([1, 3, 5].map(pair.replicas) == [1, 3, 5] && pair.regions.isEmpty)
  }

  @Test("A cluster without a stored intent counts its drained nodes, but no node that is gone")
  func upgrade() throws {
    var nodes: [RingNode] = try map("eu", "us", "ap", "sa").nodes
    nodes[1].state = .draining
    nodes[2].state = .gone
    nodes[3].weight = 0
    #expect(
      RingIntent().raised(by: nodes) == RingIntent(acceptedReplicas: nil, regions: ["eu", "us"]))
  }

  @Test("Nodes that leave lower nothing, and an accepted size holds until the cluster grows")
  func shrinking() throws {
    let three: RingMap = try map("eu", "us", "ap")
    let two: RingMap = try map("eu", "us")
    let full: RingIntent = RingIntent().raised(by: three.nodes)
    #expect(full.raised(by: two.nodes) == full)
    let accepted: RingIntent = RingIntent(accepting: two).raised(by: two.nodes)
    #expect(accepted.replicas(of: 3) == 2 && accepted.regions == ["eu", "us"])
    #expect(accepted.raised(by: three.nodes) == full)
    #expect(RingIntent(accepting: three).replicas(of: 5) == 5)
  }

  @Test("A node without a weight raises no accepted size")
  func tieBreaker() throws {
    var nodes: [RingNode] = try map("eu", "us", "ap").nodes
    nodes[2].weight = 0
    #expect(RingIntent(acceptedReplicas: 2).raised(by: nodes).replicas(of: 3) == 2)
  }

  @Test("The placed replicas leave out the pools of small regions")
  func placed() throws {
    #expect(
      try [map("eu"), map("eu", "us"), map("eu", "us", "ap")].map(\.placedReplicas) == [1, 2, 3])
  }
}
