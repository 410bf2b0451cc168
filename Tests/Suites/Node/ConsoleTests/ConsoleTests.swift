import AdminMessages
import Base
import Checks
import Json
import Ring
import Testing

@testable import Console

@Suite("The console's overview")
struct ConsoleTests {
  private let nodes = (1...3).map { RingNode(id: NodeID(UInt64($0)), name: "n\($0)") }

  private func planned(_ nodes: [RingNode], after map: RingMap = RingMap(slotBits: 6)) throws
    -> RingMap
  {
    let plan = try map.plan(nodes: nodes)
    return try #require(plan.applied(to: map))
  }

  private func registry(digest: UInt64, incarnation: UInt64 = 2, sequence: UInt64) -> AdminGossip {
    let origin = AdminGossipOrigin(
      relayID: "a", incarnation: incarnation, sequence: sequence, live: 1)
    return AdminGossip(digest: digest, origins: [origin])
  }

  @Test("Hand-overs from one node add up to one move, even while the node still counts as down")
  func moves() throws {
    var map = try planned(Array(nodes[..<2]), after: try planned([nodes[0]]))
    var journal = Journal(map: map)
    journal.receive(member: nodes[0].id, name: "n1", .down, incarnation: 1, at: .zero)
    for slot in map.movingSlots {
      let move = try #require(map.move(of: slot))
      map = try map.finishing(slot, attempt: move.attempt)
      journal.receive(map, at: .zero)
    }
    #expect(
      journal.events.dropFirst() == [
        .init(time: .zero, kind: .move, node: "n1", slots: 32, targets: ["n2"])
      ])
  }

  @Test("A slot that a follower inherits is a failover")
  func failover() throws {
    let map = try planned(nodes)
    var journal = Journal(map: map)
    journal.receive(
      map.inherited(by: [0: map.placement(of: 0).followers[0]], cause: .cleanElection), at: .zero)
    #expect(journal.events.map(\.kind) == [.failover])
  }

  @Test("Only changes of a member are events, and the journal is bounded")
  func members() {
    var journal = Journal()
    let seen: [(Journal.Presence, UInt64)] = [(.up, 1), (.up, 1), (.down, 1), (.up, 2), (.up, 3)]
    for (presence, life) in seen {
      journal.receive(member: nodes[0].id, name: "n1", presence, incarnation: life, at: .zero)
    }
    #expect(journal.events.map(\.kind) == [.up, .down, .up, .restart])
    for life: UInt64 in 4..<500 {
      journal.receive(member: nodes[0].id, name: "n1", .up, incarnation: life, at: .zero)
    }
    #expect(journal.events.count == ConsoleLimits.events)
  }

  @Test("Registries are measured against the newest one, even if it is in the minority")
  func convergence() {
    let all = [
      registry(digest: 1, sequence: 7), registry(digest: 1, sequence: 7),
      registry(digest: 2, sequence: 10), registry(digest: 3, incarnation: 1, sequence: 99),
      AdminGossip(),
    ]
    let convergence = Convergence(all)
    #expect(convergence.digest == 2)
    #expect(all.map { convergence.behind($0) } == [1, 1, 0, 1, 1])
  }

  @Test(
    "A move shows only while its target is up", arguments: ["alive", "suspect", "dead", "left"])
  func pendingMoves(target: String) throws {
    let map = try planned(Array(nodes[..<2]), after: try planned([nodes[0]]))
    var health = Health()
    health.members = AdminListNodesResponse(
      nodes: zip(nodes, ["self", target]).map {
        AdminClusterNode(nodeID: $0.id.description, name: $0.name, member: $1)
      })
    let bytes = Overview(health, map: map, journal: Journal()).bytes
    let moves = try #require(JsonValue(parsing: bytes)?["ring"]?["moving"]).items
    #expect(moves.count == (target == "alive" ? 1 : 0))
  }

  @Test("The ring shows the replicas that the slots have, beside those that are intended")
  func replicas() throws {
    var health = Health()
    health.members = AdminListNodesResponse()
    health.ring.intent = AdminRingIntent(replicas: 3)
    let bytes = Overview(health, map: try planned([nodes[0]]), journal: Journal()).bytes
    let ring = try #require(JsonValue(parsing: bytes)?["ring"])
    #expect(ring["replicas_placed"]?.bytes == Array("1".utf8))
    #expect(ring["replicas_intended"]?.bytes == Array("3".utf8))
  }

  @Test("Of 10,000 channels on 50 nodes the overview lists the 20 busiest")
  func busiest() throws {
    var health = Health()
    for node in 0..<50 {
      let channels = stride(from: node, to: 10_000, by: 50).map {
        AdminChannelRate(name: "c\($0)", messagesPerSecond: Double($0))
      }
      health.reports.append(
        AdminNodeReport(name: "n\(node)", activity: AdminActivity(channels: channels)))
    }
    let bytes = Overview(health, map: RingMap(), journal: Journal()).bytes
    let rows = try #require(JsonValue(parsing: bytes)?["channels"]).items
    let wanted = (9_980..<10_000).reversed().map { "c\($0)" }
    #expect(rows.compactMap { $0["name"]?.text } == wanted)
    #expect(rows.first?["node"]?.text == "n49")
  }
}
