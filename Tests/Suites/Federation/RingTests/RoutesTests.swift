import Base
import Testing

@testable import Ring

@Suite("Where a slot's requests go", .timeLimit(.minutes(1))) struct RoutesTests {
  private let own = NodeID(1)
  private let other = NodeID(2)

  /// A map of four slots by their owners.
  private func map(_ owners: [NodeID], revision: UInt64) -> RingMap {
    var map = RingMap(slotBits: 8, replicas: 1)
    for (slot, owner) in owners.enumerated() { map.owners[slot] = owner }
    map.revision = revision
    return map
  }

  @Test("by the map, and to nobody before there is one")
  func byMap() {
    var routes = SlotRoutes(own: own)
    #expect(routes.route(of: 0, for: .sessions) == .nobody)
    let isNew = routes.receive(map([own, other, .none], revision: 5))
    #expect(isNew)
    #expect((0..<3).map { routes.route(of: $0, for: .links) } == [.here, .node(other), .nobody])
    // Slots beyond the map are nobody's.
    #expect(routes.route(of: 4_000, for: .links) == .nobody)
    let isAgain = routes.receive(map([other], revision: 5))
    #expect(!isAgain && routes.owns(0))
  }

  @Test("by a hand-over before the map, until a map says the same")
  func overrides() {
    var routes = SlotRoutes(own: own)
    _ = routes.receive(map([own, other], revision: 5))
    routes.set(SlotOverride(owner: own, until: 0), of: 1)
    routes.set(SlotOverride(owner: other, until: 7), of: 0)
    #expect(routes.route(of: 0, for: .sessions) == .node(other))
    #expect(routes.route(of: 1, for: .sessions) == .here)
    _ = routes.receive(map([own, other], revision: 6))
    #expect(routes.route(of: 0, for: .sessions) == .node(other))
    _ = routes.receive(map([own, other], revision: 7))
    #expect(routes.route(of: 0, for: .sessions) == .here)
    // One without an end stays until it is taken back.
    #expect(routes.route(of: 1, for: .sessions) == .here)
    routes.set(nil, of: 1)
    #expect(routes.route(of: 1, for: .sessions) == .node(other))
    // One that a map has overtaken is not taken.
    routes.set(SlotOverride(owner: own, until: 7), of: 1)
    #expect(routes.route(of: 1, for: .sessions) == .node(other))
  }

  @Test("wait for each asker by itself, whoever owns the slot meanwhile")
  func holds() {
    var routes = SlotRoutes(own: own)
    _ = routes.receive(map([own], revision: 5))
    routes.hold(0, for: .sessions)
    routes.hold(0, for: .links)
    routes.set(SlotOverride(owner: other, until: 7), of: 0)
    #expect(routes.route(of: 0, for: .sessions) == .held)
    #expect(routes.route(of: 0, for: .accounts) == .node(other))
    #expect(routes.route(of: 0, for: .sessions).elsewhere == nil)
    routes.release(0, for: .sessions)
    #expect(routes.route(of: 0, for: .sessions).elsewhere == other)
    #expect(routes.route(of: 0, for: .links) == .held)
    routes.release(0, for: .links)
    #expect(!routes.isHeld(0, for: [.sessions, .links, .accounts]))
  }

  @Test("to nobody here while the node does not take part, whatever maps and hand-overs say")
  func withheld() {
    var routes = SlotRoutes(own: own)
    _ = routes.receive(map([own, other], revision: 5))
    routes.isWithheld = true
    routes.set(SlotOverride(owner: own, until: 0), of: 1)
    #expect((0..<2).allSatisfy { routes.route(of: $0, for: .accounts) == .nobody })
    #expect(routes.route(of: 0, for: .accounts).elsewhere == NodeID.none)
    routes.isWithheld = false
    #expect((0..<2).allSatisfy { routes.route(of: $0, for: .accounts) == .here })
  }
}
