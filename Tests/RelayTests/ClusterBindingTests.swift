import Base
import Testing
import Token

@testable import Accounts

@Suite("Bound keys in a mixed cluster", .timeLimit(.minutes(10))) struct ClusterBindingTests {
  @Test("No bound key is issued while a node does not enforce them")
  func olderNode() throws {
    let cluster = try TestCluster.withTokens(2, lackedMethods: ["BoundKeys"])
    defer { cluster.end() }
    let key = try cluster.tenant(0, "acme")
    let bound = TokenAction.createBoundKey(
      org: nil, label: "", scopes: [], ttlSeconds: nil, agent: "bob", publish: [], read: [])
    for place in 0..<2 {
      #expect(cluster.fault(place, key, bound) == .unimplemented)
      #expect(cluster.fault(place, key.dropLast(3) + "aaa", bound) == .unauthorized)
    }
    #expect(
      cluster.fault(0, key, .createKey(org: nil, label: "", scopes: [], ttlSeconds: nil)) == nil)
  }
}
