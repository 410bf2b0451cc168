import AdminMessages
import Testing

@testable import Checks

@Suite("check says what a region's loss would stop, and names a region that is lost")
struct RegionCheckTests {
  /// One node in each of three regions, all well, as eu1 sees them.
  private var health = Health()

  init() {
    var list = AdminListNodesResponse()
    list.metadata = AdminMetadataStatus(store: "etcd", mode: "auto")
    health.ring = AdminRing(version: 7, slots: 30, replicas: 3)
    for region in ["eu", "us", "ap"] {
      let name = region + "1"
      let member = region == "eu" ? "self" : "alive"
      list.nodes.append(
        AdminClusterNode(nodeID: name, name: name, region: region, member: member, owned: 10))
      list.metadata?.members.append(AdminMetadataMember(node: name, state: "follower"))
      health.reports.append(AdminNodeReport(name: name, nodeID: name, pooled: AdminPooledNames()))
      health.ring.regions.append(
        AdminRingRegion(name: region, nodes: [name], poolSlots: [4_096], hasLanes: true))
    }
    health.members = list
  }

  private func line(_ check: String) throws -> CheckLine {
    try #require(health.judge().first { $0.check == check })
  }

  private mutating func silence(_ index: Int, as member: String) {
    let name = health.ring.regions[index].nodes[0]
    health.members?.nodes[index].member = member
    health.reports.removeAll { $0.name == name }
    var missing = AdminMissingNode(name: name)
    missing.nodeID = name
    missing.code = "deadline_exceeded"
    health.missing.append(missing)
  }

  @Test("Bound tenants and lanes are listed, and are no problem")
  mutating func healthy() throws {
    health.ring.regions[0].tenants = ["acme"]
    #expect(try line("regions").grade == .ok)
    #expect(
      try line("regions").text
        == "the loss of eu would stop the bound tenant acme and its lanes; "
        + "the loss of us or ap would stop its lanes")
  }

  @Test("Names that depend on one region by their hash are a warning", arguments: [false, true])
  mutating func namesAtRisk(isInSharedPool: Bool) throws {
    if isInSharedPool { health.ring.regions[1].poolSlots = [4_095] }
    health.reports[1].pooled = AdminPooledNames(tenants: 6, examples: ["a", "b", "c", "d"])
    let found = try line("regions")
    #expect(found.grade == .warning && found.text.contains("only in us: a, b, c, d and 2 more"))
    #expect(found.advice.contains("upgrade every node to \(isInSharedPool ? "0.4" : "0.5")"))
  }

  @Test("An intended region without a node, and a node without a region, are warnings")
  mutating func belowIntent() throws {
    health.ring.intent = AdminRingIntent(replicas: 3, regions: ["ap", "eu", "us"])
    health.ring.nodes = ["eu", "us", "ap"].map {
      AdminRingNode(name: $0 + "1", weight: 100, region: $0, state: "serving")
    }
    #expect(try line("regions").grade == .ok)
    health.ring.nodes.append(AdminRingNode(name: "eu2", weight: 100, state: "serving"))
    #expect(try line("regions").text.hasPrefix("no region is set on eu2"))
    health.ring.nodes[3].region = "eu"
    health.ring.nodes[2].state = "draining"
    #expect(try line("regions").text.hasPrefix("no node accepts slots in the intended region ap"))
    #expect(try line("regions").advice.hasPrefix("posthouse node join ap1; or"))
    health.ring.nodes.removeSubrange(1...2)
    health.ring.regions = []
    #expect(try line("regions").grade == .warning)
    #expect(try line("regions").advice.hasSuffix("posthouse cluster resize eu1,eu2"))
  }

  @Test("An upgraded cluster is told to apply a plan")
  mutating func upgraded() throws {
    health.ring.needsRegionPlan = true
    health.ring.regions[1].slotsWithoutQuorum = 9
    #expect(try line("regions").advice.hasSuffix("posthouse ring apply --version 7"))
    #expect(try line("regions").text.contains("us would stop 9 slots"))
  }

  @Test("etcd's majority in one region is a warning with three regions, and a fact with two")
  mutating func votes() throws {
    health.ring.regions[0].nodes.append("eu2")
    health.members?.metadata?.members[2].node = "eu2"
    #expect(try line("regions").text.hasPrefix("etcd has no quorum without eu"))
    health.ring.regions.removeLast()
    #expect(try line("regions").grade == .ok)
    #expect(try line("regions").text.hasSuffix(RegionLoss.twoRegions))
  }

  @Test("Slots of a silent node are never ok", arguments: ["alive", "suspect", "dead"])
  mutating func silent(member: String) throws {
    silence(2, as: member)
    let grade: Finding.Grade = member == "alive" ? .warning : .bad
    #expect(try line("slots").grade == grade && line("regions").grade == grade)
    #expect(try line("regions").text.hasPrefix("no node answers in ap;"))
  }

  @Test("Neither side of a cut is told to go on without the other", arguments: [false, true])
  mutating func cut(isInside: Bool) throws {
    silence(2, as: "dead")
    health.members?.metadata?.members[2].state = "away"
    if isInside {
      silence(1, as: "dead")
      health.members?.metadata?.trouble = "etcd does not answer"
    }
    let advice = health.judge().map(\.advice).joined()
    #expect(!advice.contains("forget") && !advice.contains("recover") && !advice.contains("repair"))
    #expect(try line("regions").text.contains("may be the one that is cut off") == isInside)
  }

  @Test("A region that was drained and stopped is not missed")
  mutating func retired() throws {
    silence(2, as: "left")
    health.members?.nodes[2].owned = 0
    #expect(try line("regions").grade == .ok && line("slots").grade == .ok)
  }
}
