import AdminMessages
import Testing

@testable import Checks

@Suite("In check, one cause makes one finding")
struct CauseCheckTests {
  /// Three nodes that are well, as n1 sees them.
  private var health = Health()

  init() {
    var list = AdminListNodesResponse()
    list.metadata = AdminMetadataStatus(store: "etcd", mode: "auto")
    health.ring = AdminRing(slots: 30, replicas: 3)
    for name in ["n1", "n2", "n3"] {
      var node = AdminClusterNode(nodeID: name, name: name, member: "alive", owned: 10)
      node.hasLoad = true
      node.copiesWanted = 20
      node.copiesWhole = 20
      list.nodes.append(node)
      list.metadata?.members.append(AdminMetadataMember(node: name, state: "follower"))
      var holder = AdminRingNode(nodeID: name, name: name, weight: 100, state: "serving")
      holder.copies = 30
      health.ring.nodes.append(holder)
      var report = AdminNodeReport(name: name, nodeID: name)
      report.status = AdminNodeStatus()
      report.status?.ready = true
      report.status?.diskFreeBytes = 100 << 30
      health.reports.append(report)
    }
    health.members = list
    health.reports[0].replication = AdminReplicationReport(
      followers: ["n2", "n3"].map {
        AdminFollowerReport(nodeID: $0, name: $0, wanted: 10, inSync: 10)
      })
  }

  private var problems: [CheckLine] { health.judge().filter { $0.grade != .ok } }

  private mutating func loseThirdNode() {
    health.members?.nodes[2].member = "dead"
    health.members?.metadata?.members[2].state = "failing"
    health.reports[0].replication?.followers[1].inSync = 0
    health.reports.removeLast()
  }

  @Test("A dead node is one finding, and every line keeps its name and result")
  mutating func deadNode() {
    #expect(problems.isEmpty)
    loseThirdNode()
    #expect(problems.map(\.check) == ["members", "metadata", "slots", "copies", "failover"])
    #expect(problems.dropFirst().allSatisfy { $0.causes == ["members"] })
    #expect(
      problems.byCause.map(\.text) == [
        "n3 dead; this affects metadata, slots (10 of 30 belong to nodes that are down), copies, failover"
      ])
  }

  @Test("A second cause is not hidden behind the first")
  mutating func secondCause() {
    loseThirdNode()
    health.reports[0].replication?.followers[0].inSync = 5
    #expect(problems.byCause.map(\.check) == ["members", "copies"])
    #expect(problems.last?.causes == ["copies", "members"])
  }

  @Test("The node that was a whole region is one finding")
  mutating func region() {
    for (index, region) in ["eu", "us", "ap"].enumerated() {
      health.members?.nodes[index].region = region
    }
    loseThirdNode()
    #expect(problems.byCause.map(\.check) == ["regions"])
  }

  @Test("A full disk is one finding, and as bad as its consequence")
  mutating func fullDisk() {
    health.reports[1].status?.ready = false
    health.reports[1].status?.notReadyCauses = ["disk"]
    health.reports[0].replication?.followers[0].inSync = 0
    #expect(problems.byCause.map(\.check) == ["disk"])
    #expect(problems.byCause.first?.grade == .bad)
  }
}
