import AdminMessages
import Testing

@testable import Checks

@Suite("Checks of a restart and of the loss of a node")
struct SurvivalCheckTests {
  private func cluster(of count: Int) -> Health {
    let names: [String] = (1...count).map { "n\($0)" }
    var health: Health = Health()
    health.reports = names.map { AdminNodeReport(name: $0, nodeID: $0, testsStart: true) }
    health.members = AdminListNodesResponse(
      nodes: names.map { AdminClusterNode(nodeID: $0, name: $0, member: "alive") })
    health.members?.metadata = AdminMetadataStatus(store: "etcd", mode: "auto")
    health.members?.metadata?.members = names.map {
      AdminMetadataMember(node: $0, state: "follower")
    }
    health.ring.replicas = 3
    health.ring.nodes = names.map {
      AdminRingNode(nodeID: $0, name: $0, weight: 100, state: "serving", copies: 1)
    }
    return health
  }

  private func line(_ name: CheckName, _ health: Health) -> CheckLine? {
    health.judge().first { $0.check == name.rawValue }
  }

  @Test("One node has no line for failover, two get a warning, and three are ok")
  func sizes() {
    #expect((1...3).map { line(.failover, cluster(of: $0))?.grade } == [nil, .warning, .ok])
  }

  @Test("Fewer nodes than intended are a warning that holds up no maintenance", arguments: [1, 2])
  func belowIntent(left: Int) throws {
    var drained: Health = cluster(of: 3)
    drained.ring.intent = AdminRingIntent(replicas: 3)
    var forgotten: Health = drained
    forgotten.ring.nodes.removeLast(3 - left)
    for index in left..<3 { drained.ring.nodes[index].state = "draining" }
    for (health, repair) in [(drained, "posthouse node join"), (forgotten, "add a node")] {
      let found: CheckLine = try #require(line(.failover, health))
      #expect(found.grade == .warning && !found.blocksMaintenance)
      #expect(found.text.hasPrefix("the ring has nodes for \(left) of 3 intended replicas"))
      #expect(found.advice.hasPrefix(repair))
    }
  }

  @Test("A cluster that intends fewer than three replicas is ok, and says that nothing fails over")
  func smallIntent() {
    var health: Health = cluster(of: 2)
    health.ring.intent = AdminRingIntent(replicas: 2)
    #expect(line(.failover, health)?.grade == .ok)
    #expect(line(.failover, health)?.text.hasPrefix("no slot fails over") == true)
    health.ring.nodes[1].weight = 0
    #expect(line(.failover, health)?.grade == .warning)
  }

  @Test("Each obstacle to a failover is a warning with its own advice")
  func obstacles() {
    let cases: [(advice: String, change: (inout Health) -> Void)] = [
      ("cluster resize n1,n2,n3", { $0.ring.replicas = 5 }),
      ("have moved", { $0.ring.nodes[2].copies = 0 }),
      ("metadata move", { $0.members?.metadata = .init(store: "embedded", mode: "embedded") }),
      ("lines: metadata", { $0.members?.metadata?.members[2].state = "failing" }),
      ("lines: members", { $0.members?.nodes[2].member = "dead" }),
      (
        "restart the node", { $0.reports[1].settingsAgainstFailover = ["cluster.majority = false"] }
      ),
    ]
    for (advice, change) in cases {
      var health: Health = cluster(of: 3)
      change(&health)
      let found: CheckLine? = line(.failover, health)
      #expect(found?.grade == .warning && found?.advice.hasSuffix(advice) == true, "\(advice)")
    }
  }

  @Test("Manual failover is a warning unless all nodes have chosen it, and hides no other obstacle")
  func manual() {
    var health: Health = cluster(of: 3)
    for index in 0..<3 {
      health.reports[index].settingsAgainstFailover = [Health.manualFailover]
      #expect(line(.failover, health)?.grade == (index == 2 ? .ok : .warning))
    }
    health.members?.metadata = .init(store: "embedded", mode: "embedded")
    health.members?.nodes[0].hostsMetadata = true
    #expect(line(.failover, health)?.text.hasPrefix("failover is manual") == true)
    health.reports[0].settingsAgainstFailover.append("cluster.majority = false")
    #expect(line(.failover, health)?.grade == .warning)
  }

  @Test("The line restart claims nothing for an older node, and one node's failure decides it")
  func restart() {
    var health: Health = cluster(of: 3)
    health.reports[2].testsStart = false
    #expect(line(.restart, health)?.text == "n1, n2 can start again; not tested: n3")
    health.reports[1].troubles = [AdminTrouble(check: "restart", found: "no key")]
    #expect(line(.restart, health)?.grade == .bad && line(.restart, health)?.text == "n2: no key")
  }

  @Test("The next node compares the reports when the first is down or runs another version")
  func comparingNode() {
    var health: Health = cluster(of: 3)
    health.members?.nodes[1].member = "self"
    #expect(!health.isComparingNode)
    health.members?.nodes[0].version = "0.3.0"
    #expect(health.isComparingNode)
    health.members?.nodes[0] = AdminClusterNode(name: "n1", member: "dead")
    #expect(health.isComparingNode)
  }
}
