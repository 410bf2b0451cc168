import Base
import Engine
import Link
import TestKit
import Testing

@testable import LinkMail

@Suite("Pauses of sessions from afar") struct FarPauseTests {
  @Test("Only a node that owns a channel of the session can pause it") func formerOwner() {
    var far = FarSessions(loop: 0, writer: 1)
    var made: [FarEffect] = []
    let id = SessionID(1)
    let former = NodeID(5)
    let heir = NodeID(6)
    let ref = EngineRig.channel("acme/ns/c")
    far.subscribe(
      id, EngineRig.principal("acme"), .skytale, ref, start: .live, follow: true, limit: 0,
      token: 1,
      to: former, into: &made)
    far.receiveOwner(of: ref, heir, into: &made)
    for (node, pauses) in [(former, 0), (heir, 1)] {
      made = []
      far.receive(.event(id, .pause), from: node, into: &made)
      #expect(made.count { if case .event(_, .pause) = $0 { true } else { false } } == pauses)
    }
  }
}
