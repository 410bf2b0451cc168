import Base
import ClusterMessages
import NodeCore
import Testing
import Token

@testable import Accounts
@testable import ControlPlane
@testable import Relay

@Suite("Bound keys in a mixed cluster", .timeLimit(.minutes(10))) struct ClusterBindingTests {
  /// Enters a node of version 0.1.0, which is down, into the list of nodes.
  private func listOldNode(in cluster: TestCluster, isForgotten: Bool) throws {
    let host = cluster.nodes[0].cluster!
    let relay = ClusterRelay(nodeID: 9, name: "n9", version: "0.1.0", forgotten: isForgotten)
    host.loop.post { host.keeper!.change({ $0.relays[NodeID(9)] = relay }) { _ in } }
    try cluster.until("the cluster version follows") {
      cluster.nodes.allSatisfy {
        $0.cluster!.node(olderThan: .restrictedTokens) == (isForgotten ? nil : "n9")
      }
    }
  }

  @Test("No bound key is issued while a node does not enforce them, and no node is asked")
  func olderNode() throws {
    let cluster = try TestCluster.withTokens(2, lackedMethods: ["BoundKeys"])
    defer { cluster.end() }
    let key = try cluster.tenant(0, "acme")
    let bound = TokenAction.createBoundKey(
      org: nil, label: "", scopes: [], ttlSeconds: nil, agent: "bob", publish: [], read: [])
    try listOldNode(in: cluster, isForgotten: false)
    for place in 0..<2 {
      #expect(cluster.fault(place, key, bound) == .unimplemented)
      #expect(cluster.fault(place, key.dropLast(3) + "aaa", bound) == .unauthorized)
    }
    #expect(
      cluster.fault(0, key, .createKey(org: nil, label: "", scopes: [], ttlSeconds: nil)) == nil)
    try listOldNode(in: cluster, isForgotten: true)
    #expect(cluster.fault(0, key, bound) == nil)
  }
}
