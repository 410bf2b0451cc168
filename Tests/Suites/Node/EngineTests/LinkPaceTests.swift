import Base
import Engine
import TestKit
import Testing

@Suite("Messages that a slow link cannot carry at once") struct LinkPaceTests {
  let ref = EngineRig.channel("acme/ns/bulk")
  let rig = EngineRig()
  let large = String(repeating: "x", count: 2_000)

  init() { rig.engine.linkPace = LinkPace(window: 1_500, leastBytes: 1_000) }

  private func takeTickets() -> [UInt64] {
    defer { rig.said = [] }
    return rig.said.compactMap {
      if case .sendAhead(let ticket, _, _, _) = $0 { ticket } else { nil }
    }
  }

  private func arrive(_ ticket: UInt64, _ fault: Fault? = nil) {
    rig.turn { $0.receiveSentAhead(ticket: ticket, fault, at: $1) }
  }

  @Test("wait in front of their channel, which keeps its order, and hold up no other")
  func order() throws {
    let neighbour = try #require(
      (0...).lazy.map { EngineRig.channel("acme/ns/\($0)") }.first { $0.id.slot == ref.id.slot })
    rig.publish(1, ref, large, token: 1)
    rig.publish(1, ref, large, token: 2)
    rig.publish(1, ref, "small", token: 3)
    let tickets = takeTickets()
    try #require(tickets.count == 2)
    rig.publish(2, neighbour, "passes")
    rig.subscribe(3, ref, follow: false)
    #expect(rig.hear() == ["accepted 2 #1 1", "subscribed 3", "ended 3"])
    arrive(tickets[1])
    #expect(rig.hear().isEmpty && !rig.engine.slotIsQuiet(ref.id.slot))
    arrive(tickets[0])
    #expect(rig.hear() == ["accepted 1 #1 1", "accepted 1 #2 2", "accepted 1 #3 3"])
    #expect(rig.engine.slotIsQuiet(ref.id.slot) && rig.engine.counters.pendingBytes == 0)
  }

  @Test("do not outlive the deletion of their channel") func deletion() throws {
    rig.publish(1, ref, "small")
    rig.publish(1, ref, large)
    let ticket = try #require(takeTickets().first)
    rig.turn { $0.receiveDelete(ref, token: 1, at: $1) }
    arrive(ticket)
    #expect(rig.disk.rows(.records, prefix: ref.id.bytes).isEmpty)
  }

  @Test("pass while the channel's uncommitted bytes fit the window") func window() {
    let medium = String(repeating: "x", count: 1_100)
    rig.writes = false
    rig.publish(1, ref, medium)
    #expect(takeTickets().isEmpty)
    rig.publish(1, ref, "small")
    rig.publish(1, ref, medium)
    #expect(takeTickets().count == 1)
  }

  @Test("include the small ones of a slot whose follower lags") func lagging() {
    rig.engine.linkPace = LinkPace(window: 1_500, leastBytes: 1_000, lagging: [ref.id.slot])
    rig.publish(1, ref, "small")
    #expect(takeTickets().count == 1)
  }

  @Test("travel once, however often their producer repeats them") func retry() throws {
    for session in 1...2 { rig.publish(session, ref, large, producer: 5, producerSequence: 1) }
    let tickets = takeTickets()
    try #require(tickets.count == 1)
    arrive(tickets[0])
    rig.publish(3, ref, large, producer: 5, producerSequence: 1)
    #expect(rig.hear() == ["accepted 1 #1 1", "accepted 2 #1 1 again", "accepted 3 #1 1 again"])
  }

  @Test("are refused if their sender loses its grant meanwhile") func revoked() throws {
    let guest = EngineRig.principal("globex")
    rig.publish(1, ref, "loads the channel", token: 0)
    rig.turn { $0.receiveGrant(ref.id, tenant: guest.tenant, granted: true, at: $1) }
    rig.publish(2, ref, large, as: guest)
    let ticket = try #require(takeTickets().first)
    rig.turn { $0.receiveGrant(ref.id, tenant: guest.tenant, granted: false, at: $1) }
    arrive(ticket)
    #expect(rig.hear() == ["refused 2 #1 forbidden"])
  }

  @Test("are dropped with their streams if the host says so") func dropped() throws {
    rig.publish(1, ref, large)
    rig.publish(2, ref, "small")
    arrive(try #require(takeTickets().first), Fault(.unavailable))
    #expect(rig.hear() == ["end 1 unavailable", "end 2 unavailable"])
    #expect(rig.engine.channelState(ref.id)?.last == 0 && rig.engine.counters.pendingBytes == 0)
  }
}
