import AdminMessages
import Base
import ChannelMessages
import Codec
import Grpc
import Loop
import Report
import Ring
import TestKit
import Testing
import Token

@testable import Accounts
@testable import ControlPlane
@testable import NodeCore
@testable import Relay
@testable import ReplicationHost

@Suite("A node that stalls or restarts", .timeLimit(.minutes(10)), .serialized)
struct AbsentNodeTests {
  @Test("A slot move that stalls is a problem, and no mere warning, until it goes on")
  func stalledMove() throws {
    let refuses = Guarded(false)
    var seams = NodeSeams()
    seams.tap = { method, handler in
      if method != "SlotMove" { return handler }
      return { from, bytes, reply in
        guard refuses.value else { return handler(from, bytes, reply) }
        reply(.failure(Fault(.unavailable)))
      }
    }
    let cluster = try TestCluster.moving(2, seams: seams)
    defer { cluster.end() }
    let moves = try #require(cluster.nodes[0].cluster?.moves)
    moves.loop.call { moves.watch.timeout = .seconds(1) }
    func problems() -> [String] {
      cluster.nodes[0].context.problems.all.filter { $0.check == "slots" && !$0.warning }
        .map { $0.found }
    }
    let wanted = [(slot: cluster.slot(cluster.channel(at: 0, "stalled")), to: 1)]
    refuses.value = true
    try cluster.ask(wanted)
    try cluster.until("the stall is reported") {
      problems() == ["the move of slots to n2 has stalled"]
    }
    refuses.value = false
    try cluster.moved(wanted)
    try cluster.until("the report ends") { problems().isEmpty }
  }

  @Test("A node that has missed a tenant's deletion charges no later tenant")
  func missedDeletion() throws {
    let cluster = try TestCluster(2, ["--set", "cluster.copies=false"])
    defer { cluster.end() }
    try cluster.agreeOnKeys()
    let org = cluster.org(at: 0, "acme")
    func messages() -> UInt64 {
      guard case .account(let view, _)? = try? cluster.admin(0, .account(org: org)) else {
        return 0
      }
      return view.today.messages
    }
    let jwt = try cluster.jwt(0, cluster.tenant(0, org))
    let (client, _) = try cluster.stream(1, jwt, cluster.channel(at: 1, of: org))
    client.close()
    try cluster.until("the message is counted") { messages() == 1 }

    // An erasure waits for every node that owns slots.
    let map = cluster.map
    let slots: [UInt16] = (0..<UInt16(map.slotCount)).filter { map.owner(of: $0) == NodeID(2) }
    try cluster.ask(slots.map { (slot: $0, to: 0) })
    try cluster.settle()
    cluster.stop(1)
    _ = try cluster.admin(0, .deleteTenant(org: org))
    try cluster.until("the name is free") { (try? cluster.tenant(0, org)) != nil }
    try #require(messages() == 0)

    try cluster.start(again: 1)
    let isCharged: Bool = eventually(seconds: 20) { messages() > 0 }
    #expect(!isCharged)
  }

  @Test("A reader can tell that a cluster without an archive has restarted")
  func restartWithoutArchive() throws {
    let cluster = try TestCluster.moving(1, ["--set", "archive.enabled=false"])
    defer { cluster.end() }
    func runOfLog() throws -> String? {
      let client = try cluster.nodes[0].agent()
      defer { client.close() }
      var request = ReadRequest()
      request.channel = "acme/team/general"
      let stream = client.serverStream(ChannelService.read.path, request.encoded())
      try #require(cluster.end(of: stream) == .ok)
      return stream.trailers.first { $0.0 == "posthouse-run" }?.1
    }
    let runBefore: String? = try runOfLog()
    cluster.stop(0)
    try cluster.start(again: 0)
    try cluster.until("the node serves") { cluster.nodes[0].context.readiness.withheld == nil }
    let runAfter: String? = try runOfLog()
    #expect(runAfter != runBefore)
  }
}
