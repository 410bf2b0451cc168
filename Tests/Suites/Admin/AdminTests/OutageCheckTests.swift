import AdminMessages
import Testing

@testable import Checks

@Suite("In an outage, check gives only remedies that fit")
struct OutageCheckTests {
  /// Three nodes with an etcd of their own, all well.
  private var list = AdminListNodesResponse()
  private var ring = AdminRing(slots: 30, replicas: 3)
  /// The measurements of n1.
  private var replication = AdminReplicationReport(
    followers: (2...3).map {
      AdminFollowerReport(nodeID: "\($0)", name: "n\($0)", wanted: 10, inSync: 10)
    })
  private static let second: Int64 = 1_000_000_000

  init() {
    list.nodes = (1...3).map { number in
      var node = AdminClusterNode(nodeID: "\(number)", name: "n\(number)", member: "alive")
      node.owned = 10
      node.hasLoad = true
      node.copiesWanted = 20
      node.copiesWhole = 20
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
    health.ring = ring
    health.reports = [AdminNodeReport(name: "n1", nodeID: "1", replication: replication)]
    return try #require(check.look(health).max { $0.grade < $1.grade })
  }

  @Test("A node whose slots wait for their election, or have just had it, needs no upgrade")
  mutating func election() throws {
    list.nodes[0].copiesWanted = 0
    list.nodes[0].copiesWhole = 0
    #expect(try finding(.replicas).advice == "check again in a few seconds")
    replication = AdminReplicationReport(slotsHeld: 10)
    #expect(
      try finding(.replicas).text == "the slots of n1 are not replicated until their election")
    #expect(try finding(.replicas).advice == "see the line recovery or rollback")
    replication.slotsHeld = 0
    #expect(try finding(.replicas).text == "n1 keeps its slots to itself")
  }

  @Test(
    "Replicas in sync count only if their owner has measured those that the ring names",
    arguments: [(7, 7, true), (7, 9, false), (0, 9, true), (7, 0, true)])
  mutating func outdated(ofRing: UInt64, measured: UInt64, isGreen: Bool) throws {
    ring.nodes = [AdminRingNode(nodeID: "1", name: "n1", placementDigest: ofRing)]
    replication.placementDigest = measured
    let warning = "the replicas of n1 are not measured since the last change of the ring"
    #expect(try finding(.replicas).text == (isGreen ? "all 60 replicas in sync" : warning))
    #expect(try finding(.replicas).grade == (isGreen ? .ok : .warning))
  }

  @Test("A node on an empty disk needs no upgrade, no other setting and no etcd package")
  mutating func emptyDisk() throws {
    list.nodes[1].copiesWanted = 0
    list.nodes[1].copiesWhole = 0
    #expect(try finding(.replicas).advice.contains("cluster.copies = false"))
    list.nodes[1].held = "n2 runs on an empty directory"
    list.metadata?.members.remove(at: 1)
    #expect(try finding(.replicas).grade == .warning)
    #expect(try finding(.replicas).advice == "see the lines node and data for n2")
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
    #expect(try finding(.replicas).advice.hasPrefix("check again in a minute"))
    list.nodes[2].member = "dead"
    #expect(try finding(.replicas).advice == "start n3")
  }

  @Test(
    "Replicas are said to catch up only while they do, and are bad after a minute without progress",
    arguments: [
      (true, 1, Finding.Grade.warning, "wait: the replicas are catching up"),
      (false, 1, .warning, "check again in a minute"),
      (true, 59, .warning, "check again in a minute"),
      (true, 60, .bad, "see the other lines and the log of n2"),
      (false, 60, .bad, "see the other lines and the log of n2"),
    ])
  mutating func progress(hasProgressed: Bool, idle: Int, grade: Finding.Grade, advice: String)
    throws
  {
    replication.followers[0].inSync = 4
    replication.followers[0].hasProgressed = hasProgressed
    replication.followers[0].idleNs = Int64(idle) * Self.second
    let found = try finding(.replicas)
    #expect(found.text.hasPrefix("6 of 60 replicas out of sync (on n2)"))
    #expect(found.grade == grade && found.advice == advice)
  }

  @Test("Stuck replicas are bad also when one node owns all slots, or another does not replicate")
  mutating func stuckBesideOthers() throws {
    replication.followers[0].inSync = 0
    replication.followers[0].idleNs = 90 * Self.second
    list.nodes[2].copiesWanted = 0
    list.nodes[2].copiesWhole = 0
    #expect(try finding(.replicas).grade == .bad)
    list.nodes[1].owned = 0
    list.nodes[2].owned = 0
    #expect(try finding(.replicas).grade == .bad)
  }

  @Test("Slots that acknowledge nothing, or without a quorum, are bad")
  mutating func quorum() throws {
    #expect(try finding(.slots).grade == .ok)
    replication.followers[0].inSync = 0
    replication.followers[0].newer = 10
    replication.slotsAlone = 10
    #expect(try finding(.slots).grade == .bad)
    #expect(try finding(.slots).text.hasPrefix("10 slots of n1 acknowledge without a quorum"))
    replication.slotsAlone = 0
    replication.slotsWithoutQuorum = 10
    list.nodes[1].member = "left"
    list.nodes[1].owned = 0
    #expect(try finding(.slots).grade == .bad)
    #expect(try finding(.slots).advice == "start n2")
  }

  @Test("A node whose slots have failed over is forgotten without loss, and nothing moves to it")
  mutating func failedOver() throws {
    list.nodes[2].member = "dead"
    #expect(try finding(.members).advice.hasSuffix("posthouse node forget NODE --allow-loss"))
    list.nodes[2].owned = 0
    ring.moving = 10
    ring.nodes = [AdminRingNode(nodeID: "3", name: "n3", incoming: 10)]
    #expect(try finding(.members).advice.hasSuffix("posthouse node forget NODE"))
    #expect(try finding(.slots).text == "10 of 30 are served by other nodes in place of n3")
    list.nodes[1].member = "dead"
    #expect(try finding(.members).advice.hasSuffix("NODE, with --allow-loss for n2"))
  }

  @Test("No member of etcd is promised to recover")
  mutating func members() throws {
    list.metadata?.members[2].state = "failing"
    #expect(try finding(.metadata).advice.hasSuffix("read the log of n3"))
    list.nodes[2].member = "dead"
    #expect(try finding(.metadata).advice.hasPrefix("start n3"))
  }
}
