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
}
