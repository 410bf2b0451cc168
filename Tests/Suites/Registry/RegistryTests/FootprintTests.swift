import Base
import Registry
import Testing

@Suite("The registry's bounds in bytes", .timeLimit(.minutes(10))) struct FootprintTests {
  /// Has space for five agents of 4 kB, two for each address.
  private var rig = RegistryRig {
    $0.capacityBytes = 23_000
    $0.clientBytes = 10_000
  }

  private mutating func accepts(
    _ peer: String, from address: String, bytes: Int = 4_000, tags: [Skill.Tag] = []
  ) -> Bool {
    let skill = Skill(id: "echo", description: String(repeating: "d", count: bytes), tags: tags)
    do {
      _ = try rig.registry.receiveRegister(
        Registration(peerID: peer, skills: [skill]), from: address, at: rig.now)
      return true
    } catch {
      #expect(error.code == .registryFull)
      return false
    }
  }

  @Test("One address fills its share only, and several the whole")
  mutating func bounds() {
    let taken = ["a", "a", "a", "b", "b", "c", "c"].enumerated().map { accepts("p\($0)", from: $1) }
    #expect(taken == [true, true, false, true, true, true, false])
    // At the bound an agent still registers again, and shrinks.
    let again = [
      accepts("p0", from: "a"), accepts("p0", from: "a", bytes: 1), accepts("p2", from: "a"),
    ]
    #expect(again == [true, true, true])
  }

  @Test("An agent cannot grow past the bound, by text or by tags")
  mutating func growth() {
    let tags = (0..<32).map { Skill.Tag("k\($0)", "v") }
    let taken = [
      accepts("p0", from: "a", bytes: 1), accepts("p1", from: "a"), accepts("p2", from: "a"),
      accepts("p0", from: "a"), accepts("p0", from: "a", bytes: 1, tags: tags),
    ]
    #expect(taken == [true, true, true, false, false])
  }

  @Test("Space returns when agents unregister, expire or move to another address")
  mutating func release() throws {
    var taken = [accepts("p0", from: "a"), accepts("p1", from: "a")]
    try rig.unregister("p0")
    taken += [
      accepts("p2", from: "a"), accepts("p1", from: "b", bytes: 3_999), accepts("p3", from: "a"),
    ]
    rig.pass(60)
    taken += ["a", "a", "b", "b", "c"].enumerated().map { accepts("q\($0)", from: $1) }
    #expect(!taken.contains(false))
  }

  @Test("Records of other relays are refused once they fill their bound")
  mutating func foreign() throws {
    var other = RegistryRig("relay-b") { $0.foreignCapacityBytes = 5_000 }
    for peer in ["p0", "p1", "p2"] {
      _ = accepts(peer, from: peer)
      _ = other.registry.receive(try #require(rig.registry.record(of: peer)), at: other.now)
    }
    #expect(other.registry.foreignCount == 2)
  }
}
