import AdminMessages
import Testing

@testable import Checks

@Suite("In an outage, check gives only remedies that fit")
struct OutageCheckTests {
  /// Three nodes with an etcd of their own, all well.
  private var list = AdminListNodesResponse()

  init() {
    list.nodes = (1...3).map { number in
      var node = AdminClusterNode(nodeID: "\(number)", name: "n\(number)", member: "alive")
      (node.owned, node.hasLoad, node.copiesWanted, node.copiesWhole) = (10, true, 20, 20)
      return node
    }
    list.metadata = AdminMetadataStatus(store: "etcd", mode: "auto")
    list.metadata?.members = list.nodes.map {
      AdminMetadataMember(node: $0.name, state: "follower")
    }
  }

  private func finding(_ check: Check) throws -> Finding {
    var health = Health()
    health.members = list
    health.ring.replicas = 3
    return try #require(check.look(health).first)
  }

  @Test("A node on an empty disk needs no upgrade, no other setting and no etcd package")
  mutating func emptyDisk() throws {
    list.nodes[1].copiesWanted = 0
    list.nodes[1].copiesWhole = 0
    #expect(try finding(.copies).advice.contains("cluster.copies = false"))
    list.nodes[1].held = "n2 runs on an empty directory"
    list.metadata?.members.remove(at: 1)
    #expect(try finding(.copies).grade == .warning)
    #expect(try finding(.copies).advice == "see the lines node and data for n2")
    #expect(try finding(.metadata).advice == "bring back n2, or add a node")
  }

  @Test("Without etcd no node can be forgotten, and nothing says that channels are served")
  mutating func twoDown() throws {
    list.nodes[1].member = "dead"
    #expect(try finding(.members).advice.contains("node forget"))
    list.nodes[2].member = "dead"
    list.metadata?.trouble = "etcd does not answer"
    #expect(try !finding(.members).advice.contains("node forget"))
    #expect(try finding(.metadata).text == "etcd does not answer: failover, joins and moves wait")
  }

  @Test("Drained nodes are named while etcd needs their votes, and not missed afterwards")
  mutating func drained() throws {
    list.nodes[0].ring = "draining"
    #expect(try finding(.metadata).grade == .ok)
    list.nodes[1].ring = "draining"
    #expect(try finding(.metadata).text.contains("no quorum without the drained n1"))
    list.metadata?.members.removeFirst(2)
    #expect(try finding(.metadata).grade == .ok)
  }

  @Test("Replicas that are out of sync are not promised to catch up")
  mutating func behind() throws {
    list.nodes[0].copiesWhole = 10
    #expect(try finding(.copies).advice.hasPrefix("check again in a minute"))
    list.nodes[2].member = "dead"
    #expect(try finding(.copies).advice == "start n3")
  }
}
