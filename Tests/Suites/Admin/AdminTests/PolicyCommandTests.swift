import AdminMessages
import Base
import Credentials
import Foundation
import Testing
import TrustMessages

@testable import Control

/// With other tests, this suite proves the following. A relay's lies about policies have the outcomes that the manual's page
/// on threats states.
@Suite("The commands for a policy")
struct PolicyCommandTests {
  let desk = try! CredentialDesk()
  let root = String(repeating: "ab", count: 32)

  var stored: TenantPolicy { get throws { try TenantPolicy(decoding: desk.policy) } }

  /// Returns all that the command has printed.
  @discardableResult func policy(_ words: String, _ code: ExitCode = .done) throws -> String {
    let done = desk.run("policy \(words) --root @root")
    try #require(done.code == code, "\(done.error)")
    return done.output + done.error
  }

  func callers(_ skill: String) throws -> [String]? {
    try stored.terms.callers[NamePattern(skill)]?.map(\.who.description)
  }

  @Test(
    "A mistake is refused with its line",
    arguments: [
      ("[skills.quote]\ncaller = []", "2: caller: the key is unknown: did you mean callers?"),
      ("[skills.quote]\ncallers = [\n'a',\n{who = 'b', rate = 0},\n]", "4: rate: a rate is"),
      ("[skills.quote]\ncallers = [{who = 'b', rate = nan}]", "2: rate: a rate is"),
      ("[skills.quote]\ncallers = ['a',\n'acme/a']", "3: the list has acme/a twice"),
      ("[skills.quote]\ncallers = 'a'", "2: callers: write a list"),
      ("[skills.quote]\ncallers = ['globex@b.example']", "2: globex@b.example looks like a tenant"),
      (
        "revoked = ['globex/bob@b.example']",
        "1: the cluster follows the tenant: write globex@b.example/bob"
      ),
      (
        "\n[skills.mail.send]\ncallers = []",
        "2: send: the key is unknown: write a name with a dot in quotes"
      ),
      ("[skills.quote]\nrevoked = ['ada']", "2: revoked: the key is unknown"),
      (
        "revoked = [{agent = 'a', issued_before = 2026-01-01}]",
        "1: issued_before: write a time with its zone"
      ),
      (
        "revoked = [{agent = 'a', issued_before = 9999-01-01T00:00:00Z}]",
        "1: issued_before: the time is in the future"
      ),
      ("[partners]\nglobex = ['12']", "2: a fingerprint has 64"),
      ("tenant = 'globex'", "1: tenant: the root belongs"),
      ("\ntenant = \u{201c}acme\u{201d}", "2:10: a curly quote"), ("", "1: the file has no rule"),
    ])
  func mistakes(text: String, error: String) throws {
    try desk.write("file", text)
    #expect(try policy("apply @file --yes", .usage).contains("/file:" + error))
    #expect(desk.policy.isEmpty)
  }

  @Test(
    "A file is applied only after its difference is shown, and `show` prints a file that changes nothing"
  )
  func roundTrip() throws {
    let lines = [
      "require_certificates = true",
      "revoked = [{agent = 'e\"\\', issued_before = 2026-01-01T02:00:00+02:00}, 'globex/x']",
      "partners = {globex = '\(root.uppercased())'}", "[skills.'mail.*']",
      "callers = ['caf\u{e9}', 'cafe\u{301}', 'acme/globex', 'acme/a/b', {who = 'globex/*', rate = 0.25}]",
    ]
    try desk.write("file", lines.joined(separator: "\r\n"), encoding: .utf16)
    #expect(
      try policy("apply @file", .refused).contains(
        #"+ skill mail.* admits "globex/*" at 0.25 a second"#))
    try policy("apply @file --dry-run")
    #expect(desk.policy.isEmpty)
    try policy("apply @file --yes")
    #expect(try stored.terms.revoked[0].issuedBeforeUnix == 1_767_225_600)
    try desk.write("shown", policy("show"))
    #expect(try policy("apply @shown").contains("serial 1 of acme, no rule changed"))
  }

  @Test("Neither a stale file nor a restored node undoes a revocation")
  func staleInput() throws {
    try desk.write("file", "[skills.quote]\ncallers = ['*']")
    try policy("apply @file --yes")
    let backup = desk.policy
    try policy("revoke globex/bob")
    desk.policy = backup
    try policy("apply @file --yes", .conflict)
    try policy("push")
    try policy("apply @file --yes")
    #expect(try stored.terms.revoked.count == 1)
    #expect(try desk.issue("create ada").certificate.policySerial == 2)
    desk.policy = backup
    let elsewhere = desk.run(
      "policy admit ada --skill x --only --yes --root @root",
      environment: ["XDG_CONFIG_HOME": desk.path + "/other"])
    #expect(elsewhere.code == .conflict)
    #expect(elsewhere.error.contains("serial 2 of the policy is lost"))
  }

  @Test("Another root has to say that it replaces the policy, and continues its serials")
  func replacedRoot() throws {
    desk.policy = try TenantRoot(tenant: "acme").sign(PolicyTerms(), serial: 40, at: 1).encoded
    try desk.write("file", "tenant = 'acme'")
    try policy("apply @file --yes", .conflict)
    try policy("apply @file --yes --replace-root")
    #expect(try stored.serial == 41)
  }

  @Test("A serial is not signed again after a node has refused it")
  func refusedSerial() throws {
    desk.uploadFailure = .unavailable
    try policy("trust globex \(root)", .unreachable)
    desk.uploadFailure = nil
    try policy("trust initech \(root)")
    #expect(try stored.serial == 2 && stored.terms.partners.count == 1)
  }

  @Test("Admitting a partner locks nobody out")
  func admitting() throws {
    desk.openTo = ["initech", "x@c.example"]
    try policy("admit globex --skill quote --fingerprint \(root)", .conflict)
    desk.openTo = ["initech"]
    try policy("admit globex --skill quote --fingerprint \(root) --rate 5")
    #expect(try callers("quote") == ["acme/*", "initech/*", "globex/*"])
    #expect(try policy("admit globex/* --skill quote").contains("no rule changed"))
    #expect(try policy("deny globex/bob --skill quote", .conflict).contains("would still admit"))
    try desk.write("file", "tenant = 'acme'")
    #expect(try policy("apply @file --yes", .conflict).contains("drops the list of quote"))
    try policy("deny globex/* --skill quote")
    #expect(try callers("quote") == ["acme/*", "initech/*"])
    #expect(
      try policy("admit billing --skill pay --only --yes").contains(
        "omits tenants that could call it: initech"))
  }

  @Test("A revocation says what it has missed, and moves a worker's skills beyond its generation")
  func revoking() throws {
    try desk.issue("create billing --serve quote --generation 4")
    desk.unconfirmed = ["n3 (asia)"]
    let typo = try policy("revoke biling")
    #expect(
      typo.contains("Nothing was revoked") && typo.contains("Did you mean billing?")
        && typo.contains("n3 (asia)"))
    // This node revokes no key, as for one that the user has supplied.
    let done = try policy("revoke billing")
    #expect(
      !done.contains("Nothing was revoked") && done.contains("key revoke \(desk.keys[0].keyID)"))
    #expect(
      try stored.terms.generations[NamePattern("quote")]
        == PolicyTerms.Generation(active: 1, next: 5))
    for words in ["renew @cred", "renew @cred --new-key", "rotate @cred"] {
      #expect(
        desk.run("credential \(words) --root @root").error.contains(
          "the policy revokes this credential"))
    }
    let blind = desk.run(
      "credential renew @cred --root @root --offline",
      environment: ["XDG_CONFIG_HOME": desk.path + "/other"])
    #expect(
      try stored.revocation(
        of: Party(AgentCredential(parsing: blind.output).certificate, tenant: "acme")) != nil)
    let rotated = try desk.issue("rotate @cred --new-key")
    #expect(
      rotated.certificate.generation(of: "quote") == 4
        && rotated.terms.acceptedGenerations(of: "quote") == 1...5)
    try policy("activate quote", .conflict)
    desk.certificates[1].lastSeenUnix = 1
    try policy("activate quote")
    #expect(try stored.generation(of: "quote") == 5)
  }

  @Test(
    "Rotating or adding one skill moves no other, and a new API key keeps the old one's lifetime")
  func skillGenerations() throws {
    func generations(_ words: String) throws -> [UInt32] {
      let issued = try desk.issue(words)
      return issued.terms.skills.map(issued.certificate.generation)
    }
    #expect(try generations("create shop --serve a --serve b") == [1, 1])
    #expect(try generations("rotate @cred --skill b") == [1, 2])
    desk.keys[0].expiresUnixNs = 3_600_000_000_000
    #expect(try generations("rotate @cred --new-key") == [3, 3])
    #expect(desk.keys[1].expiresUnixNs == 3_600_000_000_000)
    #expect(try generations("renew @cred --serve c --drop-earlier") == [3, 3, 1])
    let renewed = try desk.issue("renew @cred")
    #expect(renewed.terms.skills.map(renewed.terms.acceptedGenerations) == [3...3, 3...3, 1...2])
    #expect(
      renewed.secret(ofSkill: "b", generation: 3) != nil
        && renewed.secret(ofSkill: "c", generation: 3) == nil)
  }
}
