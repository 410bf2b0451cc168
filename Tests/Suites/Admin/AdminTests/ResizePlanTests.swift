import AdminMessages
import Base
import Testing

@testable import Control

/// Four nodes that serve, with etcd on the last three.
private struct Cluster {
  var list = AdminListNodesResponse()
  var ring = AdminRing()

  init() {
    list.metadata = AdminMetadataStatus(store: "etcd")
    list.metadata?.members = ["n2", "n3", "n4"].map {
      AdminMetadataMember(node: $0, state: "follower")
    }
    for name in ["n1", "n2", "n3", "n4"] {
      var node = AdminClusterNode(name: name)
      node.member = "alive"
      node.ring = "serving"
      list.nodes.append(node)
      ring.nodes.append(AdminRingNode(name: name, weight: 100, owned: 1, copies: 3))
    }
  }

  func next(_ wanted: [String] = ["n1", "n2", "n3"], forgets: Bool = true) throws(Fault)
    -> ResizePlan.Step
  {
    try ResizePlan(wanted: wanted, forgets: forgets).next(list) { ring }
  }
}

@Suite struct ResizePlanTests {
  @Test(
    "The intent falls once the wanted nodes are the whole ring, but no prefix gives up a region")
  func intent() throws {
    var c = Cluster()
    c.list.nodes.removeLast(2)
    c.ring.intent = AdminRingIntent(replicas: 3)
    #expect(try c.next(["n1", "n2"]) == .done)
    c.ring.nodes.removeLast(2)
    #expect(try c.next(["n1", "n2"]) == .lowerIntent)
    #expect(try c.next(["n1", "n2", "n3"]) == .done)
    c.ring.intent?.replicas = 2
    #expect(try c.next(["n1", "n2"]) == .done)
    c.ring.intent?.regions = ["eu", "us"]
    #expect(try c.next(["n1", "n2"]) == .lowerIntent)
    #expect(!ResizePlan(wanted: ["n1", "n2"], forgets: true, prefix: "n").lowersIntent(of: c.ring))
  }

  @Test(
    "A prefix leaves other nodes alone, but waits for their replicas",
    arguments: ["us1", "n-us1", "n"])
  func scope(other: String) throws {
    var c = Cluster()
    c.list.nodes[0].name = other
    c.ring.nodes[0].name = other
    func next(_ wanted: String...) throws -> ResizePlan.Step {
      try ResizePlan(wanted: wanted, forgets: false, prefix: "n").next(c.list) { c.ring }
    }
    c.list.nodes[0].member = "dead"
    #expect(try next("n2", "n3", "n4", "n5") == .done)
    #expect(try next("n2", "n3") == .wait("\(other) is to stay, and does not serve"))
    c.list.nodes[0].ring = "draining"
    #expect(try next("n2", "n3") == .drain("n4"))
    c.list.nodes[0].ring = "serving"
    c.list.nodes[0].member = "alive"
    c.list.nodes[3].ring = "draining"
    c.ring.nodes[3].copies = 0
    c.ring.nodes[0].copiesWanted = 1
    #expect(try next("n2", "n3") == .wait("1 replicas of \(other) are out of sync"))
    c.ring.nodes[0].copiesWhole = 1
    #expect(try next("n2", "n3") == .wait("n4 is a member of etcd"))
    c.list.metadata?.members[2].node = other
    #expect(try next("n2", "n3") == .done)
  }

  @Test("A node is forgotten only when nothing depends on it and it has stopped")
  func shrink() throws {
    var c = Cluster()
    let all = c.list.nodes.map(\.name)
    #expect(try c.next(all) == .done)
    #expect(try c.next() == .drain("n4"))
    c.list.nodes[3].ring = "draining"
    #expect(try c.next(all) == .undrain("n4"))
    #expect(try c.next() == .wait("n4 has 1 slots and 2 replicas"))
    c.ring.nodes[3].owned = 0
    c.ring.nodes[3].copies = 0
    c.ring.nodes[0].copiesWanted = 2
    #expect(try c.next() == .wait("2 replicas of n1 are out of sync"))
    c.ring.nodes[0].copiesWhole = 2
    #expect(try c.next() == .wait("n4 is a member of etcd"))
    c.list.metadata?.members[2].node = "n1"
    #expect(try c.next(forgets: false) == .done)
    #expect(try c.next() == .wait("n4 is still running"))
    c.list.nodes[3].member = "left"
    #expect(try c.next() == .forget("n4"))
    c.list.nodes[3].forgotten = true
    #expect(try c.next() == .done)
    #expect(try c.next(all + ["n5"]) == .readmit("n4"))
  }

  @Test(
    "Nothing is drained for a mistyped name, onto a node that is down, or from under embedded metadata"
  )
  func refusals() throws {
    var c = Cluster()
    let mistyped = #expect(throws: Fault.self) { try c.next(["n1", "n2", "m3"]) }
    #expect(mistyped?.code == .notFound)
    c.list.nodes[1].member = "dead"
    #expect(try c.next() == .wait("n2 is to stay, and does not serve"))
    c.list.metadata?.store = "embedded"
    c.list.nodes[3].hostsMetadata = true
    let embedded = #expect(throws: Fault.self) { try c.next() }
    #expect(embedded?.code == .conflict)
  }
}
