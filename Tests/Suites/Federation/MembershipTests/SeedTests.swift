import Base
import Membership
import Testing

@Suite struct SeedTests {
  @Test("A member whose seeds have all moved asks at their new addresses, and again later")
  func moved() {
    var effects: [MembershipEffect] = []
    func asked() -> [String] {
      defer { effects = [] }
      return effects.compactMap { if case .send(let address, _) = $0 { address } else { nil } }
    }
    var engine = MembershipEngine(
      me: Member(id: NodeID(1), address: "own:1", incarnation: 1), profile: .lan, seeds: ["old:1"],
      random: 1, at: .zero, into: &effects)
    #expect(asked() == ["old:1"])
    engine.receiveSeeds(["new:1"], into: &effects)
    #expect(asked() == ["new:1"])
    for second in Int64(1)...30 {
      engine.receiveTick(at: Instant.zero + .seconds(second), into: &effects)
    }
    #expect(Set(asked()) == ["new:1"])
  }
}
