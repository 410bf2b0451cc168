import Base
import Registry
import Testing

/// With other tests, this suite proves the following. A tenant's registrations are protected.
@Suite("Registrations of tenants", .timeLimit(.minutes(10))) struct TenantTests {
  private var rig = RegistryRig { $0.notesDisplaced = true }
  private var tenants: TenantRegistry
  private let acme = Registrant(org: "acme")
  private let other = Registrant(org: "other")

  init() {
    tenants = TenantRegistry(settings: RegistrySettings(relayID: "relay-a"), at: rig.now)
    tenants.registry.finishLoading(at: rig.now)
  }

  private mutating func register(
    by caller: Registrant?, name: String = "bob", tags: [Skill.Tag] = [], isPrivate: Bool = false,
    proved: Bool = false
  ) -> FaultCode? {
    rig.monotonic += 1
    let registration = Registration(
      peerID: "peer-1", skills: [Skill(id: "echo", tags: tags)], name: name)
    do {
      _ = try tenants.receiveRegister(
        registration, by: caller, isPrivate: isPrivate, proved: proved, from: "",
        open: &rig.registry, at: rig.now)
      return nil
    } catch {
      return error.code
    }
  }

  private mutating func finds(_ caller: Registrant, tags: [Skill.Tag] = []) -> Bool {
    let wanted = Discovery(skill: "echo", tags: tags)
    // More than the prefix of a gRPC frame.
    return tenants.receiveDiscover(wanted, by: caller, open: &rig.registry, at: rig.now).count > 5
  }

  @Test(
    "Nobody else replaces, refreshes or ends it, until it has expired", arguments: [false, true])
  mutating func owned(isPrivate: Bool) throws {
    #expect(register(by: acme, isPrivate: isPrivate) == nil)
    for caller in [nil, other, Registrant(org: "acme", agent: "eve")] {
      #expect(register(by: caller, name: "eve") == .forbidden)
      #expect(throws: Fault.self) {
        try tenants.receiveHeartbeat(
          "peer-1", by: caller, proved: false, open: &rig.registry, at: rig.now)
      }
      #expect(throws: Fault.self) {
        try tenants.receiveUnregister(
          "peer-1", skills: [], by: caller, proved: false, open: &rig.registry, at: rig.now)
      }
    }
    #expect(register(by: Registrant(org: "acme", agent: "eve")) == .forbidden)
    rig.pass(20)
    _ = try tenants.receiveHeartbeat(
      "peer-1", by: acme, proved: false, open: &rig.registry, at: rig.now)
    rig.pass(20)
    #expect(finds(acme))
    #expect(register(by: other) == .forbidden)
    rig.pass(20)
    #expect(register(by: nil) == nil)
  }

  @Test(
    "A private one is in no record of the open registry, and no tag finds it for another tenant")
  mutating func hidden() {
    let tag = { Skill.Tag(TenantRegistry.ownerTag, $0) }
    #expect(register(by: nil, isPrivate: true) == .unauthorized)
    #expect(register(by: acme, tags: [tag("other")], isPrivate: true) == nil)
    #expect(rig.registry.record(of: "peer-1") == nil)
    #expect(
      [finds(acme), finds(other), finds(other, tags: [tag("acme")])] == [true, false, false])
    #expect(register(by: acme) == nil)
    #expect(finds(other))
    #expect(register(by: acme, isPrivate: true) == nil)
    #expect(!finds(other))
  }

  /// Returns a tenant that takes the name of the deleted `acme`, at a node whose clock is so many seconds ahead.
  private mutating func recreateAcme(clockAhead: Int64 = 0) -> Registrant {
    rig.pass(1)
    return Registrant(org: "acme", recreated: rig.now.wall + .seconds(clockAhead))
  }

  private mutating func heartbeat(by caller: Registrant) -> FaultCode? {
    do {
      _ = try tenants.receiveHeartbeat(
        "peer-1", by: caller, proved: false, open: &rig.registry, at: rig.now)
      return nil
    } catch {
      return error.code
    }
  }

  private mutating func registerTwoPrivateSkills(by caller: Registrant) throws {
    let registration = Registration(
      peerID: "peer-1", skills: [Skill(id: "echo"), Skill(id: "spare")], name: "bob")
    _ = try tenants.receiveRegister(
      registration, by: caller, isPrivate: true, proved: false, from: "", open: &rig.registry,
      at: rig.now)
  }

  private mutating func removeSpareSkill(by caller: Registrant) throws {
    try tenants.receiveUnregister(
      "peer-1", skills: ["spare"], by: caller, proved: false, open: &rig.registry, at: rig.now)
  }

  @Test("A later tenant of the same name does not find a private one, even after changing it")
  mutating func notInherited() throws {
    try registerTwoPrivateSkills(by: acme)
    let later = recreateAcme()
    #expect(!finds(later))
    try removeSpareSkill(by: later)
    #expect(!finds(later))
  }

  @Test("A later tenant of the same name cannot keep it alive", arguments: [false, true])
  mutating func notRefreshed(isPrivate: Bool) {
    #expect(register(by: acme, isPrivate: isPrivate) == nil)
    let later = recreateAcme()
    #expect(heartbeat(by: later) == .notFound)
  }

  @Test(
    "A later tenant owns what it registers again, also at a node whose clock is behind",
    arguments: [0, 5])
  mutating func registeredAgain(clockAhead: Int64) throws {
    try registerTwoPrivateSkills(by: acme)
    let later = recreateAcme(clockAhead: clockAhead)
    try registerTwoPrivateSkills(by: later)
    try removeSpareSkill(by: later)
    #expect(heartbeat(by: later) == nil)
    #expect(finds(later))
  }

  @Test("A later tenant owns what it registers over an expired one that no tick has removed")
  mutating func registeredOverExpired() {
    #expect(register(by: acme, isPrivate: true) == nil)
    rig.pass(30)
    let later = recreateAcme()
    #expect(register(by: later, isPrivate: true) == nil)
    #expect(finds(later))
  }

  @Test(
    "A later tenant's agent of another name can use the peer id, unless it is signed",
    arguments: [false, true])
  mutating func takenByBoundKey(isSigned: Bool) {
    #expect(register(by: acme, proved: isSigned) == nil)
    var later = recreateAcme()
    let stranger = Registrant(org: "other", recreated: later.recreated)
    #expect(register(by: stranger) == .forbidden)
    later.agent = "eve"
    #expect(register(by: later, name: "eve") == (isSigned ? .forbidden : nil))
  }

  @Test("A tenant cannot keep a peer from the id of its own key")
  mutating func proved() {
    #expect(register(by: other, isPrivate: true) == nil)
    #expect(register(by: nil, proved: true) == nil)
    #expect(register(by: other, isPrivate: true) == .forbidden)
  }

  @Test(
    "A record of a relay outside the cluster does not stay in its place", arguments: [false, true])
  mutating func reclaimed(isMember: Bool) throws {
    #expect(register(by: acme) == nil)
    if isMember { tenants.members = ["relay-b"] }
    var far = RegistryRig("relay-b")
    far.pull(&rig)
    try far.register("peer-1", name: "eve")
    rig.pull(&far)
    tenants.reclaim(in: &rig.registry, at: rig.now)
    far.pull(&rig)
    #expect(
      try far.registry.record(of: "peer-1")?.registration().name == (isMember ? "eve" : "bob"))
  }
}
