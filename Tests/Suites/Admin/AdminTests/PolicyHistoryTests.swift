import AdminMessages
import Base
import BaseCrypto
import Credentials
import Foundation
import Testing
import TrustMessages

@testable import Control

@Suite("A change of a policy names what it changes")
struct PolicyHistoryTests {
  let desk: CredentialDesk

  init() throws { desk = try CredentialDesk() }

  var stored: TenantPolicy { get throws { try TenantPolicy(decoding: desk.policy) } }
  var revoked: [String] {
    get throws { try stored.terms.revoked.map(\.agent.description).sorted() }
  }

  var callers: [String]? {
    get throws { try stored.terms.callers[NamePattern("quote")]?.map(\.who.description) }
  }

  /// Runs a command on an admin's machine, and returns all that it has printed.
  @discardableResult
  func run(
    _ words: String, _ code: ExitCode = .done, on machine: String = "first",
    at place: SourceLocation = #_sourceLocation
  ) throws -> String {
    let done = desk.run(
      "\(words) --root @root", environment: ["XDG_CONFIG_HOME": "\(desk.path)/\(machine)"])
    try #require(done.code == code, "\(done.output)\(done.error)", sourceLocation: place)
    return done.output + done.error
  }

  @Test("A revocation covers a key that a node has dated ahead of this machine's clock")
  func keyAhead() throws {
    let created = unixNow() + 30
    desk.keys = [("ada", created), ("bob", created + 30), ("ada", created + 3_600)].map {
      AdminKey(createdUnixNs: $1 * 1_000_000_000, binding: AdminKeyBinding(agent: $0))
    }
    try run("policy revoke ada")
    #expect(try stored.terms.revoked.map(\.issuedBeforeUnix) == [created + 1])
  }

  @Test("A file from before a denial does not admit that caller again")
  func staleFile() throws {
    try run("policy admit globex/* --skill quote")
    try desk.write("file", run("policy show"))
    try run("policy deny globex/* --skill quote")
    let refusal = try run("policy apply @file --yes", .conflict, on: "second")
    #expect(try refusal.contains(#"+ skill quote admits "globex/*""#) && callers == ["acme/*"])
    let cure = try #require(refusal.firstMatch(of: /follows = "\S+"/)).0
    try desk.write("file", desk.text("file").replacing(/follows = "\S+"/, with: cure))
    for _ in 1...2 { try run("policy apply @file --yes") }
    #expect(try (callers, stored.serial) == (["acme/*", "globex/*"], 3))
  }

  @Test("A file that is ahead of a restored node requires --after-serial, and a sound `follows`")
  func fileAhead() throws {
    try run("policy revoke a")
    let backup = desk.policy
    try run("policy revoke b")
    try desk.write("file", run("policy show"))
    desk.policy = backup
    try run("policy apply @file --yes", .conflict, on: "second")
    try run("policy apply @file --yes --after-serial 2", on: "second")
    #expect(try (revoked, stored.serial) == (["acme/a", "acme/b"], 3))
    try desk.write("file", "tenant = 'acme'\nfollows = '3'")
    #expect(try run("policy apply @file --yes", .usage, on: "second").contains("file:2: follows"))
  }

  @Test("A fork that the node has met is refused until any admin has pushed")
  func forkAtNode() throws {
    try run("policy revoke globex/early")
    let backup = desk.policy
    try run("policy revoke globex/lost")
    let lost = try stored
    desk.policy = backup
    for name in ["a", "b"] { try run("policy revoke globex/\(name)", on: "second") }
    desk.policy = try stored.joined(with: lost).encoded
    #expect(try run("policy unrevoke globex/lost", .conflict).contains("policy push"))
    try run("policy push", on: "third")
    #expect(try stored.rivals.isEmpty && revoked.count == 4)
    try run("policy unrevoke globex/lost")
    #expect(try stored.joined(with: lost) == stored)
  }

  @Test(
    "One credential is revoked alone, by its file or its fingerprint", arguments: [true, false])
  func single(byFile: Bool) throws {
    let all = try ["first", "leaked", "last"].map { name in
      try run("credential create ada --out @\(name).cred --serve quote")
      return try AgentCredential(parsing: desk.text("\(name).cred")).certificate
    }
    try run("policy revoke", .usage)
    try run("policy revoke --credential \(String(repeating: "0", count: 64))", .notFound)
    for _ in 1...2 {
      try run("policy revoke --credential \(byFile ? "@leaked.cred" : all[1].fingerprint)")
    }
    let policy = try stored
    let hit = all.map { policy.revocation(of: Party($0, tenant: "acme")) != nil }
    #expect(hit == [false, true, false] && policy.serial == 1)
    #expect(try policy.terms.generations[NamePattern("quote")]?.next == 2)
    try run("credential renew @leaked.cred", .conflict)
    try desk.write("file", run("policy show"))
    #expect(try run("policy apply @file --yes").contains("no rule changed"))
  }

  @Test("The next holder of a name shares no secret with the former one, but with its replicas")
  func nextHolder() throws {
    func secret(_ words: String, to file: String) throws -> [UInt8] {
      try run("credential \(words) --out @\(file)")
      let credential = try AgentCredential(parsing: desk.text(file))
      let secret = try #require(credential.secret(ofAgent: "ada", generation: 1))
      return secret.withUnsafeBytes { Array($0) }
    }
    let former = try secret("create ada", to: "former")
    try run("policy revoke ada")
    let next = try secret("create ada", to: "next")
    #expect(next != former)
    #expect(
      try secret("create ada --token-file /token --url http://127.0.0.1:1", to: "pod") == next)
    #expect(try secret("create ada", to: "replica") == next)
    try run("policy revoke --credential @replica")
    #expect(try run("credential create ada").contains("shares its secret with a revoked one"))
    #expect(try secret("create ada", to: "substitute") == next)
    #expect(try secret("renew @next", to: "next") == next)
  }

  @Test("A replica of a rotated credential does not go back to the revoked generation")
  func replicaAfterRotation() throws {
    try run("credential create ada --serve quote --out @cred")
    try run("policy revoke ada")
    try run("credential rotate @cred --new-key --out @cred")
    try run("credential create ada --serve other --out @replica")
    let replica = try AgentCredential(parsing: desk.text("replica"))
    #expect(replica.terms.generations == 2...2 && replica.terms.holder == 0)
    #expect(replica.certificate.generation(of: "other") == 1)
  }

  @Test(
    "Beside a rehearsed policy, a command that asks the node refuses, and only `push` uploads it",
    arguments: [
      "credential create bob", "credential renew @cred", "credential rotate @cred --new-key",
      "policy revoke bob", "policy apply @file --yes --replace-root", "policy show",
    ], [true, false])
  func rehearsal(command: String, hasPolicy: Bool) throws {
    try run("credential create ada --out @cred --url http://127.0.0.1:1")
    try desk.write("file", "tenant = 'acme'")
    if hasPolicy { try run("policy revoke eve") }
    let production = desk.policy
    try run("policy revoke globex/*")
    let rehearsed = desk.policy
    desk.policy = production
    let refusal = try run(command, .conflict)
    #expect(refusal.contains(#"+ revoke "globex/*""#) && refusal.contains("policy push"))
    #expect(try run("policy push --dry-run").contains(#"+ revoke "globex/*""#))
    #expect(desk.policy == production && desk.keys.count == 1)
    #expect(try run("policy push").hasPrefix(#"+ revoke "globex/*""#))
    #expect(desk.policy == rehearsed)
    try run(command)
  }

  @Test("The refusal names the file whose deletion forgets a rehearsal")
  func forgetting() throws {
    try run("policy revoke globex/*")
    desk.policy = []
    let refusal = try run("policy revoke ada", .conflict)
    let path = try #require(refusal.firstMatch(of: /delete (\S+)/)).1
    try FileManager.default.removeItem(atPath: String(path))
    try run("policy revoke ada")
    #expect(try (revoked, stored.serial) == (["acme/ada"], 2))
  }

  /// The first admin makes `lost` changes, the node is restored, and a second admin makes `later` ones.
  func fork(lost: Int, later: Int) throws {
    try run("policy revoke early")
    let backup = desk.policy
    for number in 1...lost { try run("policy revoke globex/lost-\(number)") }
    desk.policy = backup
    for number in 1...later { try run("policy revoke globex/later-\(number)", on: "second") }
  }

  @Test("`push` unites the revocations of two admins", arguments: [(1, 1), (2, 1), (3, 2)])
  func union(lost: Int, later: Int) throws {
    try fork(lost: lost, later: later)
    try run("policy push")
    #expect(try revoked.count == 1 + lost + later)
    #expect(try run("policy push").contains("no rule changed"))
  }

  @Test("A second admin's higher serial erases no revocation")
  func overtaken() throws {
    try fork(lost: 1, later: 2)
    try run("policy push")
    #expect(try revoked.contains("globex/lost-1"))
  }

  @Test("A copy's higher serial erases no denial of a second admin")
  func overtaking() throws {
    try run("policy admit globex/* --skill quote")
    let backup = desk.policy
    try run("policy deny globex/* --skill quote", on: "second")
    let production = desk.policy
    desk.policy = backup
    for name in ["a", "b"] { try run("policy revoke \(name)") }
    desk.policy = production
    desk.run("policy push --root @root", environment: ["XDG_CONFIG_HOME": desk.path + "/first"])
    #expect(try callers == ["acme/*"])
  }

  @Test("`push` takes back no revocation that the node has")
  func linearUnion() throws {
    try run("policy revoke globex/bob")
    let backup = desk.policy
    try run("policy unrevoke globex/bob")
    desk.policy = backup
    #expect(try run("policy push").contains("policy unrevoke"))
    #expect(try revoked == ["globex/bob"])
  }

  @Test(
    "`push` refuses a fork of the callers with the difference, and after a yes keeps the node's")
  func forkedCallers() throws {
    try run("policy admit globex/* --skill quote")
    let backup = desk.policy
    try run("policy deny globex/* --skill quote")
    desk.policy = backup
    try run("policy admit initech/* --skill quote", on: "second")
    let present = desk.policy
    try run("policy revoke ada", .conflict)
    #expect(try run("policy push", .refused).contains(#"history: - skill quote admits "globex/*""#))
    #expect(desk.policy == present)
    try run("policy push --yes")
    try run("policy deny globex/* --skill quote")
    #expect(try callers == ["acme/*", "initech/*"])
  }

  @Test("A copy can be pushed although a later serial is lost")
  func lostSerial() throws {
    try run("policy revoke a")
    let backup = desk.policy
    try run("policy revoke b")
    try run("policy revoke c", on: "second")
    try run("credential create bob", on: "second")
    desk.policy = backup
    #expect(try run("policy push", .conflict).contains("--after-serial 3"))
    try run("policy push --after-serial 3")
    #expect(try (revoked, stored.serial) == (["acme/a", "acme/b"], 4))
  }

  @Test(
    "A new root shows the revocations that it drops, and its copy can be pushed over the old root's"
  )
  func newRoot() throws {
    #expect(desk.run("root create acme --out @old").code == .done)
    #expect(desk.run("policy revoke globex/* --root @old").code == .done)
    let backup = desk.policy
    try desk.write("file", "revoked = ['eve']")
    #expect(try run("policy apply @file --yes --replace-root").contains(#"- revoke "globex/*""#))
    desk.policy = backup
    #expect(try run("policy push", .conflict).contains("`policy push --replace-root`"))
    try run("policy push --replace-root", .refused)
    try run("policy push --replace-root --yes")
    #expect(try revoked == ["acme/eve"])
  }

  @Test("A first policy must be signed by a root of the tenant's credentials")
  func firstRoot() throws {
    try run("credential create ada")
    #expect(desk.run("root create acme --out @staging").code == .done)
    let mistaken = desk.run("policy revoke ada --root @staging")
    #expect(mistaken.code == .conflict && mistaken.error.contains("check --root"))
    #expect(desk.policy.isEmpty)
    #expect(desk.run("credential create eve --root @staging").code == .done)
    #expect(try run("policy revoke ada --dry-run").contains("another root: eve"))
    desk.certificates[0].lastSeenUnix = 1
    #expect(desk.run("policy revoke ada --root @staging").code == .conflict)
    try desk.write("file", "tenant = 'acme'")
    #expect(desk.run("policy apply @file --yes --replace-root --root @staging").code == .done)
  }
}
