import AgentStore
import Base
import BaseCrypto
import MLS
import MLSCrypto
import Testing

@testable import AgentChannels
@testable import AgentKit
@testable import AgentSim

/// Alice has created the channel; Bob is of her tenant, Gina is a guest.
///
/// With other tests, this suite proves the following. Roles bind even a modified library. A member cannot prevent its
/// removal. Only a verified admin verifies keys. An invitation is limited to its role, uses and expiry.
@Suite("Members, roles and invitations", .timeLimit(.minutes(10)))
final class RosterTests {
  private let world = AgentWorld(seed: 1)
  private let alice: SimProgram
  private let bob: SimProgram
  private let gina: SimProgram

  init() throws {
    alice = world.makeProgram("alice")
    bob = world.makeProgram("bob")
    gina = world.makeProgram("gina", tenant: "globex")
    world.expected.formUnion(["not_admin", "not_member", "unverified_member", "conflict"])
    try world.create(alice)
    try world.add([bob, gina], by: alice, byHand: false)
    try world.flush()
  }

  deinit { world.end() }

  private func view(_ program: SimProgram) -> Membership { program.engine!.group.membership }
  private func labels(_ program: SimProgram) -> [String] { program.engine!.group.members }
  private func verified(_ program: SimProgram) -> [String] {
    view(program).list.filter(\.isVerified).map(\.label)
  }
  private func events(_ program: SimProgram) -> [String] {
    view(program).events.map { "\($0.kind.rawValue) \($0.member?.label ?? "")" }
  }

  @discardableResult
  private func change(_ program: SimProgram, _ change: GroupChange) throws -> String? {
    let call = try world.change(program, change)
    try world.flush()
    return call.outcome
  }

  @discardableResult
  private func admit(
    _ name: String, _ tenant: String = "acme", by admin: SimProgram, secret: InvitationSecret? = nil
  ) throws -> SimProgram {
    let new = world.makeProgram(name, tenant: tenant)
    try world.add([new], by: admin, byHand: false, secret: secret)
    try world.flush()
    return new
  }

  private func invite(
    _ tenant: String = "acme", _ role: Role = .admin, uses: UInt32 = 1, by admin: SimProgram? = nil
  ) throws -> InvitationSecret {
    let secret = InvitationSecret(key: .random(32))
    let terms = OpenInvitation(
      id: secret.id, relayID: "inv", tenant: tenant, role: role, usesLeft: uses,
      expires: world.now.unixSeconds + 60)
    #expect(try change(admin ?? alice, .invite(terms, secret)) == "ok")
    return secret
  }

  /// Leaves Alice alone in a channel that requires verified members.
  private func requireVerified() throws {
    #expect(try change(alice, .requireVerified()) == "unverified_member")
    for name in ["bob", "gina"] { try change(alice, .remove(name)) }
    #expect(try change(alice, .requireVerified()) == "ok")
  }

  // MARK: names

  @Test("Two tenants' agents of one name are two members, and the guest is shown with its tenant")
  func sameName() throws {
    try admit("bob", "globex", by: alice)
    #expect(labels(gina) == ["alice", "bob", "gina", "globex/bob"])
    try change(alice, .remove("bob"))
    try world.stop(gina, .crash)
    try world.start(gina)
    #expect(labels(gina) == ["alice", "gina", "globex/bob"])
    try admit("gina", by: alice)
    try admit("acme/alice", "initech", by: alice)
    #expect(labels(alice) == ["alice", "gina", "globex/gina", "globex/bob", "initech/acme/alice"])
  }

  @Test("An agent that lost its directory takes its own seat, and the others hear of its new key")
  func rejoin() throws {
    let again = try admit("bob", by: alice)
    #expect(labels(again) == ["alice", "bob", "gina"])
    #expect(events(gina) == ["key_changed bob"])
  }

  @Test("When another spelling of its name replaces a guest, the grants of both are updated")
  func spellings() throws {
    let names = ["caf\u{e9}", "cafe\u{301}"]
    for name in names { try admit(name, "initech", by: alice) }
    let due = view(alice).grantsDue.filter { $0.tenant == "initech" }
    #expect(Set(due.map { Array($0.name.utf8) }) == Set(names.map { Array($0.utf8) }))
  }

  // MARK: roles

  @Test("A forbidden commit changes nothing, and the channel goes on", arguments: Offence.allCases)
  func offence(_ offence: Offence) throws {
    let before = view(alice).roster
    world.relay.inject(try offence.payload(by: gina.engine!.group, against: 0))
    world.expected.insert("state_outdated")
    try world.flush()
    for honest in [alice, bob] {
      #expect(events(honest).contains("forbidden_commit gina") == offence.isCommit)
      #expect(try change(honest, .rotateKeys) == "ok")
      #expect(view(honest).roster == before && labels(honest) == ["alice", "bob", "gina"])
    }
    #expect(alice.engine?.group.fingerprint == bob.engine?.group.fingerprint)
  }

  @Test("A member is told that only admins change the group, until it is made one")
  func promotion() throws {
    #expect(try change(gina, .remove("alice")) == "not_admin")
    #expect(try change(gina, .setRole(.admin, of: "gina")) == "not_admin")
    #expect(try change(gina, .rotateKeys) == "ok")
    try change(bob, .setRole(.admin, of: "gina"))
    #expect(try change(gina, .remove("bob")) == "ok")
    try change(gina, .setRole(.member, of: "alice"))
    #expect(try change(gina, .setRole(.member, of: "gina")) == "conflict")
    #expect(events(alice).suffix(3) == ["role_changed gina", "removed bob", "role_changed alice"])
  }

  @Test("Any member removes one that has marked itself as leaving, and no other")
  func leaving() throws {
    func ask(_ program: SimProgram) throws {
      try world.step(program) {
        $0.send([Outgoing(content: .signal(.leave)) { _ in }], at: world.now)
      }
      try world.flush()
      try change(gina, .removeLeavers)
    }
    try change(alice, .markLeaving)
    try ask(alice)
    try ask(bob)
    #expect(labels(bob) == ["bob", "gina"])
    #expect(events(bob) == ["left alice"])
  }

  @Test("A commit that only some could apply does not save its author from removal")
  func removalIsNotBlocked() throws {
    world.expected.formUnion(["state_outdated", "commit_blocked"])
    world.relay.inject(try Forgery.commit(by: gina.engine!.group, .pathSecrets))
    try world.flush()
    #expect(try change(alice, .remove("gina")) == "ok")
    #expect(labels(bob) == ["alice", "bob"])
  }

  @Test(
    "A member that takes every epoch first is removed, also where nobody may repair an epoch",
    arguments: Squatter.Way.allCases, [true, false])
  func eviction(_ way: Squatter.Way, allowsRepairs: Bool) throws {
    world.relay.allowsRepairs = allowsRepairs
    world.expected.insert("state_outdated")
    let squatter = try Squatter(gina.engine!.group, way)
    let call = try world.change(alice, .remove("gina"))
    try squatter.resist(call, in: world, rounds: 60)
    #expect(call.outcome == "ok")
    try world.settle()
    #expect(labels(bob) == ["alice", "bob"])
    try world.send(alice)
    try world.flush()
    #expect(try world.read(bob) != nil)
  }

  @Test("A member that followed a commit which the admin could not apply is told that it is out")
  func splitByTarget() throws {
    world.relay.allowsRepairs = false
    world.roles.mayFork = true
    world.expected.formUnion(["state_outdated", "commit_void", "messages_lost"])
    // Gina's commit refers to a proposal that only Bob has got.
    let group = gina.engine!.group
    var other = try Group(
      resuming: alice.engine!.group.mls.encodedState(), unsure: 0, policy: group.mls.policy)
    let proposal = try other.proposeUpdate()
    for member in [group, bob.engine!.group] { _ = try member.mls.receive(proposal) }
    world.relay.inject(try group.commit(CommitPlan()).message)
    try world.flush()
    #expect([alice, bob].map { $0.engine?.group.epoch } == [1, 2])
    #expect(try change(alice, .remove("gina")) == "ok")
    #expect(bob.engine?.ending?.code == "commit_void")
  }

  @Test("A replayed eviction does not hit the next member of that leaf")
  func replayedEviction() throws {
    let old = try alice.engine!.group.eviction(of: 2, commit: [0]).encoded
    try change(alice, .remove("gina"))
    let next = try admit("carol", by: alice)
    world.relay.inject(old)
    #expect(try change(next, .rotateKeys) == "ok")
    #expect(bob.engine?.group.fingerprint == next.engine?.group.fingerprint)
  }

  @Test("Roles are not enforced while a member runs an older SDK, and the channel says so")
  func olderMember() throws {
    let old = try Forgery.keyPackage("old", capabilities: Capabilities())
    try change(alice, .add(Joiner(old.package, tenant: nil, home: "acme"), welcomeAtRelay: false))
    #expect(
      view(bob).protection
        == Protection(enforcesRoles: false, requiresVerified: false, olderMembers: ["old"]))
    // It would apply this commit, so everybody does, but without the mark that comes with it.
    world.expected.insert("state_outdated")
    world.relay.inject(try Offence.verifiesItself.payload(by: gina.engine!.group, against: 0))
    try world.flush()
    #expect(alice.engine?.group.epoch == 3 && verified(alice) == ["alice"])
    try change(alice, .remove("old"))
    #expect(view(bob).protection.enforcesRoles)
  }

  @Test(
    "What a member takes while roles are not enforced does not stay",
    arguments: [Offence.promotesItself, .takesTheHostsTenant, .invites, .demotes, .adds])
  func takeover(_ offence: Offence) throws {
    let old = try Forgery.keyPackage("old", capabilities: Capabilities())
    try change(alice, .add(Joiner(old.package, tenant: nil, home: "acme"), welcomeAtRelay: false))
    let before = view(alice).roster
    world.expected.insert("state_outdated")
    world.roles.allowsOutsiders = true
    world.relay.inject(try offence.payload(by: gina.engine!.group, against: 0))
    try world.flush()
    let after = view(bob).roster
    #expect(bob.engine?.group.epoch == 3 && after.invitations.isEmpty)
    #expect(after.entries.allSatisfy { $1 == before.entries[$0] ?? Roster.Entry(role: .member) })
  }

  @Test("A member cannot remove another and add it again by its first key package")
  func reseating() throws {
    let first = try Forgery.keyPackage("carol").package
    try change(alice, .add(Joiner(first, tenant: nil, home: "acme"), welcomeAtRelay: false))
    world.expected.insert("state_outdated")
    world.relay.inject(
      try Offence.reseats.payload(by: gina.engine!.group, against: 3, first: first))
    try world.flush()
    #expect(events(alice).last == "forbidden_commit gina")
  }

  @Test("An unverified admin cannot plant an invitation while roles are not enforced")
  func plantedInvitation() throws {
    let old = try Forgery.keyPackage("old", capabilities: Capabilities())
    try change(alice, .add(Joiner(old.package, tenant: nil, home: "acme"), welcomeAtRelay: false))
    let secret = InvitationSecret(key: .random(32))
    let group = bob.engine!.group
    let terms = OpenInvitation(
      id: secret.id, relayID: "", tenant: "acme", role: .admin, usesLeft: 1, expires: .max)
    group.membership.secrets[secret.id] = secret
    try bob.engine?.noteMembers { $0.trust(0) }
    world.expected.insert("state_outdated")
    let plan = CommitPlan {
      $0.invitations = [terms]
      $0.requiresVerified = true
    }
    world.relay.inject(try group.commit(plan).message)
    try world.flush()
    #expect(alice.engine?.group.epoch == 3 && !view(alice).roster.requiresVerified)
    #expect(view(alice).secrets.isEmpty && view(alice).roster.invitations.isEmpty)
  }

  @Test("A channel from a directory without rosters gets one from its first member")
  func upgrade() throws {
    for program in [alice, bob, gina] {
      try program.run?.store.write([.delete(.pending, "/members/" + SimRelay.channel)])
      try world.stop(program, .crash)
      try world.start(program)
      #expect(!view(program).enforcesRoles)
    }
    try world.flush()
    #expect(view(gina).enforcesRoles && view(gina).list.map(\.tenant) == ["acme", nil, nil])
    try change(alice, .setRole(.member, of: "gina"))
    #expect(try change(gina, .remove("bob")) == "not_admin")
  }

  // MARK: invitations

  @Test("The holder of a secret is verified on the inviter's terms, by any verified admin")
  func verifiedInvitation() throws {
    let carol = try admit("carol", by: alice, secret: try invite())
    let secret = try invite("initech", .member)
    #expect(view(bob).secrets.isEmpty && view(gina).secrets.isEmpty)
    try world.stop(alice, .clean)
    try world.stop(carol, .crash)
    try world.start(carol)
    let ian = try admit("ian", "initech", by: carol, secret: secret)
    #expect(verified(ian) == ["alice", "carol", "ian"] && view(ian).secrets.isEmpty)
    #expect(view(ian).own == Roster.Entry(tenant: "initech", role: .member, isVerified: true))
    // Bob's own Welcome proved nothing, so the whole group may be the relay's.
    #expect(verified(bob).isEmpty)
  }

  @Test("An admin refuses an invitation that is used up, expired, or another tenant's")
  func terms() throws {
    let secret = try invite()
    try admit("ian", "initech", by: alice, secret: secret)
    try admit("carol", by: alice, secret: secret)
    try admit("dave", by: alice, secret: secret)
    let late = try invite()
    try world.pass(.seconds(61))
    try admit("erin", by: alice, secret: late)
    try admit("fred", by: alice, secret: InvitationSecret(key: .random(32)))
    #expect(labels(alice) == ["alice", "bob", "gina", "carol"])
    #expect(
      view(alice).events.filter { $0.kind == .refused }.map(\.detail)
        == [
          "is for another tenant", "is used up", "has expired or was revoked",
          "is not open in this channel",
        ]
        .map { "its invitation " + $0 })
  }

  @Test(
    "The request of a member that was removed does not admit it again, at any admin",
    arguments: [true, false])
  func replayedRequest(hasSecret: Bool) throws {
    let earlier = try admit("earlier", by: alice, secret: try invite())
    let secret = hasSecret ? try invite("acme", .member, uses: 9) : nil
    let package = try Forgery.keyPackage("carol", secret: secret).package
    try change(alice, .admit([JoinRequest(id: "98", package: package)]))
    try change(alice, .remove("carol"))
    let later = try admit("later", by: alice, secret: try invite())
    for admin in [alice, earlier, later] {
      try world.stop(admin, .crash)
      try world.start(admin)
      try change(admin, .admit([JoinRequest(id: "99", package: package)]))
      #expect(view(admin).events.last?.detail == "its key package was used before")
    }
    #expect(!labels(alice).contains("carol"))
  }

  @Test("A request whose Welcome was lost is met again, but undoes no demotion")
  func repeatedRequest() throws {
    let request = JoinRequest(id: "99", package: try Forgery.keyPackage("carol").package)
    try change(alice, .admit([request]))
    try change(alice, .setRole(.member, of: "carol"))
    for _ in 0..<2 {
      try change(alice, .admit([request]))
      try world.pass(.seconds(13))
    }
    #expect(events(bob).last == "joined carol" && view(bob).list.last?.role == .member)
  }

  @Test("A joiner with the role member replaces a member of its name, and no admin")
  func displacement() throws {
    #expect(try admit("bob", by: alice, secret: try invite("acme", .member)).engine == nil)
    let again = try admit("gina", "globex", by: alice)
    try change(alice, .setRole(.admin, of: "gina"))
    #expect(try admit("gina", "globex", by: alice).engine == nil)
    let byHand = Joiner(
      try Forgery.keyPackage("bob").package, tenant: nil, role: .member, home: "acme")
    #expect(try change(alice, .add(byHand, welcomeAtRelay: false)) == "conflict")
    #expect(bob.isActive && again.isActive)
  }

  @Test(
    "A note is read as version 0.2.0 reads it, whatever stands in place of the history")
  func olderNote() {
    let note = RosterNote(roster: view(alice).roster)
    for ending: [UInt8] in [[], [1], [0, 0, 0, 9, 1]] {
      #expect(RosterNote(note.encoded.dropLast(8) + ending) == note)
    }
  }

  @Test("A proof is good for one key only")
  func copiedProof() throws {
    let secret = try invite()
    let genuine = try Forgery.keyPackage("carol", secret: secret).package
    let swapped = try KeyPackageSecrets(
      try .generate(ChannelEngine.suite), credential: genuine.leaf.credential, notBefore: 0,
      notAfter: .max, capabilities: ChannelGroup.capabilities, extensions: genuine.extensions)
    try change(alice, .admit([JoinRequest(id: "99", package: swapped.package, tenant: "acme")]))
    #expect(view(alice).list.last?.role == .member && verified(alice) == ["alice"])
  }

  @Test("A channel that requires verified members admits nobody else")
  func requiring() throws {
    try requireVerified()
    let spy = try admit("spy", by: alice)
    let carol = try admit("carol", by: alice, secret: try invite())
    #expect(spy.engine == nil && verified(carol) == ["alice", "carol"])
    #expect(events(alice).contains("refused spy"))
    let byHand = Joiner(try Forgery.keyPackage("dave").package, tenant: nil, home: "acme")
    #expect(try change(carol, .add(byHand, welcomeAtRelay: false)) == "unverified_member")
  }

  @Test("A fingerprint verifies one key, and not the marks of the group that the key is in")
  func fingerprint() throws {
    try admit("carol", by: alice, secret: try invite())
    try bob.engine?.noteMembers { $0.trust(0) }
    #expect(verified(bob) == ["alice"])
  }

  @Test("An unverified admin cannot verify anybody")
  func unverifiedAdmin() throws {
    world.expected.insert("state_outdated")
    world.relay.inject(try Offence.verifiesItself.payload(by: bob.engine!.group, against: 0))
    try world.flush()
    #expect(events(alice).last == "forbidden_commit bob")
  }

  @Test("Removing a verified admin ends the invitations whose secrets it has")
  func removedAdmin() throws {
    try admit("carol", by: alice, secret: try invite())
    let secret = try invite()
    try change(alice, .remove("carol"))
    #expect(try admit("carol", by: alice, secret: secret).engine == nil)
  }

  @Test("A secret survives pasting, and a mistyped one is refused")
  func secretText() throws {
    let secret = InvitationSecret(key: .random(32))
    let text = secret.text(requiresVerified: true)
    let parsed = try InvitationSecret.parse(" \(text)\n")
    #expect(parsed.secret.id == secret.id && parsed.requiresVerified)
    for wrong in [String(text.dropLast(2)), text.dropLast() + (text.last == "0" ? "1" : "0"), ""] {
      #expect(throws: AgentError.self) { try InvitationSecret.parse(wrong) }
    }
  }

  // MARK: old keys

  @Test("An agent commits new keys when its last are as old as the schedule says")
  func schedule() throws {
    func epoch(after seconds: Int64) throws -> UInt64? {
      try world.pass(.seconds(seconds))
      try world.step(gina) { $0.receiveUpkeep(keyLife: .seconds(100), at: world.now) }
      try world.flush()
      return alice.engine?.group.epoch
    }
    #expect(try [0, 99].map(epoch) == [1, 1])
    try world.stop(gina, .crash)
    try world.start(gina)
    try world.flush()
    #expect(try [1, 4, 90].map(epoch) == [2, 2, 2])
  }

  @Test("Messages that were read leave a row whose later ones stay unread")
  func erasure() throws {
    bob.isCut = true
    for _ in 0..<5 { try world.send(alice) }
    try world.flush()
    bob.isCut = false
    bob.run?.connection.reset()
    for _ in 0..<6 {
      try world.flush()
      try world.pass(.seconds(11))
    }
    for _ in 0..<3 { try world.read(bob) }
    try world.step(bob) { $0.receiveUpkeep(keyLife: nil, at: world.now) }
    let store = try #require(bob.run?.store)
    let kept = try store.names(.inbox).flatMap { AgentMessage.list(try store.value(.inbox, $0)!)! }
    #expect(kept.compactMap(\.data.last) == [2, 3, 4])
    // A power cut may take the mark back.
    try store.mark(SimRelay.channel, nil)
    try world.stop(bob, .crash)
    try world.start(bob)
    guard case .message(let id, _)? = try world.read(bob) else { throw Violation("no message") }
    #expect(id == 2)
  }
}
