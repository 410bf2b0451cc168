import Base
import Membership
import Testing

@Suite struct RestTests {
  @Test(
    "A member without updates sleeps until its probe, and an update wakes it for the next round")
  func emptyRounds() {
    var effects: [MembershipEffect] = []
    var engine: MembershipEngine = MembershipEngine(
      me: Member(id: NodeID(1), address: "own:1", incarnation: 1), profile: .lan, seeds: [],
      random: 1, at: .zero, into: &effects)
    let probe: Instant = Instant.zero + .seconds(1)
    #expect(effects.last == .wake(probe))
    let other: Member = Member(id: NodeID(2), address: "other:1", incarnation: 1)
    engine.receive(
      MemberPacket(sender: other, message: .gossip, updates: []),
      at: Instant.zero + .milliseconds(750), into: &effects)
    let round: Instant = Instant.zero + .milliseconds(800)
    #expect(effects.last == .wake(round))
    #expect(engine.localHealth == 0)
  }
}
