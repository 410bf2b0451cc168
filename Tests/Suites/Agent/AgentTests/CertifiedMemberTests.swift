import Base
import BaseCrypto
import Credentials
import MLS
import MLSCrypto
import Testing

@testable import AgentChannels
@testable import AgentKit
@testable import AgentSim

/// Acme has the channel. Acme and Globex trust each other's roots.
@Suite("Members with credentials", .timeLimit(.minutes(10)))
final class CertifiedMemberTests {
  private let world = AgentWorld(seed: 1)
  private let acme: TenantRoot
  private let globex: TenantRoot

  init() throws {
    acme = try TenantRoot(tenant: "acme")
    globex = try TenantRoot(tenant: "globex")
    world.expected.formUnion(["not_member", "unverified_member"])
  }

  deinit { world.end() }

  private func issue(_ name: String, by root: TenantRoot? = nil, seconds: Int64 = 3_600) throws
    -> AgentCredential
  {
    var terms = CredentialTerms(agent: name)
    terms.lifeSeconds = seconds
    return try (root ?? acme).issue(terms, at: Int64(world.now.unixSeconds))
  }

  private func agent(_ name: String, of root: TenantRoot? = nil) throws -> SimProgram {
    let program = world.makeProgram(name, tenant: (root ?? acme).tenant)
    program.settings.credential = try issue(name, by: root)
    program.settings.trustedRoots = ["acme": acme.fingerprint, "globex": globex.fingerprint]
    return program
  }

  private func creator(_ program: SimProgram? = nil, requiresVerified: Bool = true) throws
    -> SimProgram
  {
    let program = try program ?? agent("alice")
    try world.create(program, requiresVerified: requiresVerified)
    try world.flush()
    return program
  }

  @discardableResult
  private func change(_ program: SimProgram, _ change: GroupChange) throws -> String? {
    let call = try world.change(program, change)
    try world.flush()
    return call.outcome
  }

  private func invite(by admin: SimProgram, _ secret: InvitationSecret = .forCredentials()) throws
    -> InvitationSecret
  {
    let terms = OpenInvitation(
      id: secret.id, relayID: "inv", tenant: "acme", role: .admin, usesLeft: 9, expires: .max)
    #expect(try change(admin, .invite(terms, secret)) == "ok")
    return secret
  }

  @discardableResult
  private func bring(
    _ new: SimProgram, by admin: SimProgram, byHand: Bool = false, _ secret: InvitationSecret? = nil
  ) throws -> SimProgram {
    try world.add([new], by: admin, byHand: byHand, secret: secret)
    try world.flush()
    return new
  }

  private func restart(_ program: SimProgram) throws {
    try world.stop(program, .crash)
    try world.start(program)
    try world.flush()
  }

  private func keepUp(_ program: SimProgram) throws {
    try world.step(program) { $0.receiveUpkeep(keyLife: nil, at: world.now) }
    try world.flush()
  }

  private func distrust(_ fingerprint: String, at program: SimProgram) throws {
    try program.engine?.group.verifier?.roots.distrust(fingerprint)
    try world.step(program) { $0.reviewMembers(at: world.now) }
  }

  private func view(_ program: SimProgram) throws -> Membership {
    try #require(program.engine).group.membership
  }

  private func verified(_ program: SimProgram) throws -> [String] {
    try view(program).list.filter(\.isVerified).map(\.label)
  }

  // MARK: identity

  @Test(
    "Two tenants' agents are verified both ways, also a replica with a new key",
    arguments: [true, false])
  func chain(byHand: Bool) throws {
    let alice = try creator()
    let secret = byHand ? nil : try invite(by: alice)
    let bob = try bring(agent("bob"), by: alice, byHand: byHand, secret)
    try restart(bob)
    let gina = try bring(agent("gina", of: globex), by: bob, byHand: byHand, secret)
    let replica = try bring(agent("bob"), by: alice, byHand: byHand, secret)
    for program in [alice, gina, replica] {
      #expect(try verified(program) == ["alice", "bob", "gina"])
      #expect(try view(program).protection.requiresVerified)
      #expect(try view(program).list.map(\.role) == [.admin, .admin, .member])
      #expect(try view(program).events.allSatisfy { $0.kind == .joined })
    }
  }

  @Test("In an ordinary channel a credential verifies its agent, which cannot vouch for others yet")
  func ordinaryChannel() throws {
    let alice = try creator(requiresVerified: false)
    let bob = try bring(agent("bob"), by: alice)
    let gina = try bring(agent("gina", of: globex), by: bob)
    let plain = try bring(world.makeProgram("plain"), by: bob)
    #expect(try verified(gina) == ["alice", "bob", "gina"] && verified(plain).isEmpty)
    #expect(try !view(bob).canVerify)
    try change(alice, .remove("plain"))
    let keys = try view(alice).list.map(\.key)
    #expect(try change(alice, .requireVerified(known: Set(keys.dropLast()))) == "unverified_member")
    try change(alice, .requireVerified(known: Set(keys)))
    #expect(try view(gina).protection.requiresVerified && view(bob).canVerify)
  }

  @Test(
    "An invitation admits nobody whose credential is missing, expired, or of another root, tenant, name or key"
  )
  func badCredentials() throws {
    let alice = try creator()
    let secret = try invite(by: alice)
    let credentials = try [
      nil, issue("bob", seconds: 1), issue("bob", by: TenantRoot(tenant: "acme")),
      issue("bob", by: globex), issue("carol"),
    ]
    try world.pass(.seconds(62))
    var packages = try credentials.map {
      try Forgery.keyPackage("bob", secret: secret, credential: $0)
    }
    let own = packages[1]
    let genuine = try Forgery.keyPackage("bob", credential: issue("bob")).package.leaf
    packages.append(
      try KeyPackageSecrets(
        own.signatureKey, credential: genuine.credential, notBefore: 0, notAfter: .max,
        capabilities: genuine.capabilities, extensions: own.package.extensions,
        leafExtensions: genuine.extensions))
    let requests = packages.enumerated().map {
      JoinRequest(id: "9\($0)", package: $1.package, tenant: "acme")
    }
    try change(alice, .admit(requests))
    #expect(try view(alice).events.map(\.kind) == requests.map { _ in .refused })
  }

  @Test("The tenants of a peer's channel are judged under the names that the program gives them")
  func peerNames() throws {
    var verifier = try #require(try creator().engine?.group.verifier)
    verifier.peer = "west"
    verifier.ownCluster = "east"
    #expect(
      ["acme", "acme@east", "acme@north"].map(verifier.localName) == [
        "acme@west", "acme", "acme@north",
      ])
    #expect(verifier.isCertified(in: "acme@east") && !verifier.isCertified(in: "acme"))
  }

  // MARK: authorisation

  @Test(
    "A credential is no invitation, also with the relay's part of a token",
    arguments: ["inv", "made up"])
  func uninvited(inviteID: String) throws {
    let alice = try creator()
    _ = try invite(by: alice)
    let package = try Forgery.keyPackage("bob", credential: issue("bob")).package
    try change(alice, .admit([JoinRequest(id: "99", package: package, inviteID: inviteID)]))
    #expect(try view(alice).events.map(\.kind) == [.refused])
  }

  @Test("A published key package, or one for another channel, is no request to join")
  func borrowedPackage() throws {
    let alice = try creator(requiresVerified: false)
    for (id, group) in [("98", nil), ("99", ChannelGroup.id("acme/other/room"))] {
      let package = try Forgery.keyPackage("bob", credential: issue("bob"), group: group).package
      try change(alice, .admit([JoinRequest(id: id, package: package)]))
    }
    #expect(try view(alice).events.map(\.kind) == [.refused, .refused])
  }

  @Test("A certified signer does not stand in for the proof of a secret", arguments: [true, false])
  func otherSigner(needsCredential: Bool) throws {
    let secret: InvitationSecret = needsCredential ? .forCredentials() : .init(key: .random(32))
    let bob = try bring(agent("bob"), by: creator(agent("mallory")), byHand: true, secret)
    #expect(try !view(bob).protection.requiresVerified && !view(bob).canVerify)
  }

  @Test("The secret in a token proves no Welcome without a credential under the trusted root")
  func leakedToken() throws {
    let mallory = try creator(agent("alice", of: TenantRoot(tenant: "acme")))
    let gina = try bring(agent("gina", of: globex), by: mallory, invite(by: mallory))
    #expect(try verified(gina) == ["gina"] && !view(gina).protection.requiresVerified)
  }

  @Test("A guest's credential does not vouch for the channel")
  func guestSigner() throws {
    let alice = try creator()
    let gina = try bring(agent("gina", of: globex), by: alice, byHand: true)
    try change(alice, .setRole(.admin, of: "gina"))
    let bob = try bring(agent("bob"), by: gina, byHand: true)
    #expect(try !view(bob).protection.requiresVerified && !view(bob).canVerify)
  }

  @Test("A certified admin in a group of the relay does not vouch for the relay's member")
  func luredAdmin() throws {
    let mallory = world.makeProgram("mallory")
    mallory.settings.trustedRoots = ["acme": acme.fingerprint]
    let alice = try bring(
      agent("alice"), by: creator(mallory, requiresVerified: false), byHand: true)
    let bob = try bring(agent("bob"), by: alice)
    #expect(try verified(bob) == ["alice", "bob"] && !view(alice).canVerify)
  }

  @Test("A token keeps its secret from the relay, and takes no other kind of secret")
  func tokenText() throws {
    let secret = InvitationSecret.forCredentials()
    let token = secret.token(around: "skt_inv_1")
    let parts = try InvitationSecret.split(token: " \(token)\r\n")
    #expect(parts.token == "skt_inv_1" && parts.secret?.id == secret.id)
    for wrong in [
      String(token.dropLast()), InvitationSecret(key: .random(32)).token(around: "skt_inv_1"),
    ] {
      #expect(throws: AgentError.self) { try InvitationSecret.split(token: wrong) }
    }
  }

  // MARK: the end of trust

  @Test(
    "A member whose root, credential or key is distrusted is unverified, and the group stays one",
    arguments: 0..<3)
  func withdrawal(link: Int) throws {
    let alice = try creator()
    let gina = try bring(agent("gina", of: globex), by: alice, byHand: true)
    let credential = try #require(gina.settings.credential)
    // She takes the proof out of her leaf in good time.
    gina.engine?.group.mls.policy.leafExtensions = []
    try change(gina, .rotateKeys)
    try restart(alice)
    let chain = [
      globex.fingerprint, credential.certificate.fingerprint, try view(alice).list[1].fingerprint,
    ]
    let late = try agent("late")
    late.settings.distrusted = [chain[link]]
    #expect(try verified(bring(late, by: alice, byHand: true)) == ["alice", "late"])
    try change(alice, .remove("late"))
    try distrust(chain[link], at: alice)
    #expect(try view(alice).events.last?.kind == .protectionChanged)
    try restart(alice)
    try change(gina, .rotateKeys)
    #expect(alice.engine?.group.fingerprint == gina.engine?.group.fingerprint)
    #expect(try verified(alice) == ["alice"] && !view(alice).protection.requiresVerified)
    try change(alice, .remove("gina"))
    #expect(try view(alice).protection.requiresVerified)
  }

  @Test("A distrusted admin vouches for nobody, and does not get in again with a secret")
  func distrustedAdmin() throws {
    let alice = try creator(requiresVerified: false)
    let bob = try bring(agent("bob"), by: alice, byHand: true)
    try distrust(try #require(bob.settings.credential).certificate.fingerprint, at: alice)
    try bring(world.makeProgram("friend"), by: bob, invite(by: bob, .init(key: .random(32))))
    #expect(try verified(alice) == ["alice"] && view(alice).secrets.isEmpty)
    for name in ["bob", "friend"] { try change(alice, .remove(name)) }
    let replica = world.makeProgram("bob")
    replica.settings = bob.settings
    try bring(replica, by: alice, invite(by: alice, .init(key: .random(32))))
    #expect(try view(alice).events.last?.kind == .refused)
  }

  @Test("A member that the policy revokes is distrusted, and its credential admits no replica")
  func revokedMember() throws {
    let alice = try creator(requiresVerified: false)
    let bob = try bring(agent("bob"), by: alice, byHand: true)
    var terms = PolicyTerms()
    terms.revoked = [.init(agent: try AgentPattern("bob", owner: "acme"), issuedBeforeUnix: nil)]
    _ = try alice.engine?.group.verifier?.roots.receive(
      acme.sign(terms, serial: 1, at: 0), of: "acme")
    try world.step(alice) { $0.reviewMembers(at: world.now) }
    #expect(try verified(alice) == ["alice"])
    try change(alice, .remove("bob"))
    let replica = world.makeProgram("bob")
    replica.settings = bob.settings
    try bring(replica, by: alice, invite(by: alice, .init(key: .random(32))))
    #expect(try view(alice).events.last?.kind == .refused)
  }

  @Test("A distrusted admin that leaves cannot come back by a secret that it knows")
  func distrustedLeaver() throws {
    let alice = try creator()
    let bob = try bring(agent("bob"), by: alice, byHand: true)
    let secret = try invite(by: alice, .init(key: .random(32)))
    try distrust(try view(alice).list[1].fingerprint, at: alice)
    try world.step(bob) { $0.send([Outgoing(content: .signal(.leave)) { _ in }], at: world.now) }
    try world.flush()
    try change(alice, .removeLeavers)
    try bring(world.makeProgram("bob"), by: alice, secret)
    #expect(try view(alice).events.last?.kind == .refused)
  }

  @Test(
    "A certificate verifies until it expires, and a renewed one reaches the others by a commit",
    arguments: [true, false])
  func renewal(byRestart: Bool) throws {
    let alice = try creator(requiresVerified: false)
    let bob = try bring(agent("bob"), by: alice)
    try world.pass(.seconds(3_661))
    try keepUp(alice)
    #expect(try verified(alice) == ["alice"])
    bob.settings.credential = try issue("bob")
    if byRestart { try restart(bob) } else { bob.engine?.adopt(bob.settings.credential) }
    try keepUp(bob)
    #expect(try verified(alice) == ["alice", "bob"])
    #expect(bob.engine?.group.hasStaleProof == false)
  }
}
