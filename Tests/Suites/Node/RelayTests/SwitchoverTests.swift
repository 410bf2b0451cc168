import Base
import Engine
import Loop
import Ownership
import Replication
import Ring
import Testing

@testable import NodeCore
@testable import Relay
@testable import ReplicationHost

@Suite("A node that stops hands its slots over", .timeLimit(.minutes(5)))
struct SwitchoverTests {
  @Test("Its channels go on at a follower without a gap, and no silent owner is waited for")
  func stop() throws {
    let cluster = try TestCluster.moving(
      3, ["--set", "cluster.failover_after=60s"], copies: true, seams: NodeSeams(slotBits: 4))
    let channel = (0...).lazy.map { "acme/t/s\($0)" }.first {
      cluster.slot($0) < 16 && cluster.place(of: cluster.slot($0)) == 1
    }!
    let publisher = try MovingPublisher(cluster.nodes[2], channel, "p")
    let copies = cluster.nodes[1].slots!.leader!
    try cluster.until("the replicas are in sync") {
      let facts = copies.facts.value
      return publisher.count > 0 && facts.followers.count == 2 && facts.inSync == facts.wanted
    }
    cluster.stop(1, handingOver: true)
    #expect(cluster.map.load(of: NodeID(2)).owned == 0)
    let before = publisher.count
    try cluster.until("the channel goes on") { publisher.count > before + 8 }
    let (places, refusals, open, _) = publisher.finish()
    #expect(places == Array(1...UInt64(places.count)) && refusals.isEmpty && open == 0)
    let reader = try TestReader(cluster.nodes[0], channel, follow: false)
    try reader.read(places.count)
    #expect(reader.texts == places.indices.map { "p \($0)" })
    #expect(cluster.nodes.allSatisfy { $0.slots!.opener.failedOver.value == 0 })
  }
}
