import AdminMessages
import Base
import Codec
import Credentials
import Foundation
import Loop
import Testing
import TrustMessages

@testable import Control

private let fingerprint = String(repeating: "ab", count: 32)
private let secret = "a skill secret with blanks inside it"

@Suite(.timeLimit(.minutes(10))) struct CredentialCommandTests {
  let desk: CredentialDesk

  init() throws { desk = try CredentialDesk() }

  @Test("A root is private, and no command overwrites it")
  func root() throws {
    let text = try desk.text("root")
    try desk.issue("create bob --no-key")
    #expect(try desk.mode("root") == 0o600 && desk.mode("cred") == 0o600)
    #expect(desk.run("root create acme --out @root").code == .conflict)
    #expect(desk.run("credential create bob --root @root --out @root").code == .conflict)
    #expect(desk.run("credential renew @cred --root @root --out @root").code == .conflict)
    let shown = desk.run("root show @root -o name").output
    #expect(try shown == TenantRoot(parsing: text).fingerprint + "\n")
    #expect(desk.requests.isEmpty)
  }

  @Test("One command prints one line with a bound key and the URL, and the node gets no secret")
  func create() throws {
    let done = desk.run("credential create bob --root @root --serve acme/shout")
    let made = try AgentCredential(parsing: done.output)
    #expect(done.output == made.text + "\n")
    #expect(made.terms.url == "https://relay.example.org:8443" && made.terms.skills == ["shout"])
    #expect(made.terms.apiKey.flatMap(keyID) == desk.keys.first?.keyID)
    let key = AdminCreateKeyRequest(
      tenant: "acme", label: "credential", scopes: ["channels", "invites", "tokens"])
    let only = AdminCreateBoundKeyRequest(key: key, binding: AdminKeyBinding(agent: "bob"))
    let skills = AdminKeySkillsRequest(keyID: desk.keys[0].keyID, skills: ["shout"])
    let query = TrustPolicyQuery(tenant: "acme").encoded()
    let report = TrustSeenCertificate(
      certificate: made.certificate.encoded, keyID: skills.keyID, caFingerprints: [],
      url: made.terms.url)
    #expect(
      desk.requests == [[], query, query, only.encoded(), skills.encoded(), report.encoded()])
  }

  @Test("A key whose skills cannot be recorded is revoked, unless the node is older")
  func unrecordedSkills() {
    desk.skillsFailure = .unavailable
    let failed = desk.run("credential create bob --root @root")
    #expect(failed.code != .done && failed.output.isEmpty && desk.keys.isEmpty)
    desk.skillsFailure = .unimplemented
    let done = desk.run("credential create bob --root @root")
    #expect(done.code == .done && done.error.contains("is not limited"))
  }

  @Test("Renewing extends a key's list of skills, starts none, and names the command if it cannot")
  func renewedSkills() throws {
    try desk.issue("create bob --serve a")
    let id = desk.keys[0].keyID
    try desk.issue("renew @cred --serve acme/b --unserve a")
    #expect(desk.skills == [id: ["a", "b"]])
    desk.skills = [:]
    try desk.issue("renew @cred --serve c")
    #expect(desk.skills.isEmpty)
    desk.skillsFailure = .unreachable
    let done = desk.run("credential renew @cred --root @root --serve d")
    #expect(done.code == .done)
    #expect(done.error.contains("key skills \(id) --serve 'b' --serve 'c' --serve 'd'"))
  }

  @Test("A pattern gets an unbound key that cannot make keys, and a warning")
  func pattern() {
    #expect(desk.run("credential create job-* --root @root").error.contains("cannot be bound"))
    #expect(desk.keys.map(\.binding) == [nil] && desk.keys.map(\.scopes) == [KeyRights.agentScopes])
  }

  @Test(
    "Bad input is refused before the node is asked",
    arguments: [
      "a*b", "bob --serve globex/x", "bob --expires 4000d", "bob --url relay", "bob --url ,",
      "bob --trust globex=12", "bob --trust acme=\(fingerprint)", "bob --generation 0",
      "bob --out @absent/cred", "bob --out @", "bob --out=", "bob --no-key --token-file /t",
      "bob --token-file token", "bob --api-key-file @root", "bob --import-secret-file @root",
      "bob --import-secret-file @path", "bob --import-secret-file @absent", "bob --ca @root",
      "b* --read acme/*", "bob --no-key --read acme/*", "bob --tenant-key-file @path",
    ])
  func badInput(words: String) throws {
    try desk.write("path", desk.path + "/secrets/skill-secret")
    let done = desk.run("credential create \(words) --root @root")
    #expect(done.code != .done && done.output.isEmpty && desk.requests.isEmpty)
    #expect(!done.error.contains("phr1_"))
  }

  @Test("A secret in the place of a path is refused, and not repeated")
  func secretAsPath() throws {
    let line = try desk.issue("create bob --no-key").text
    let refusals = [
      desk.run("credential \(line)"), desk.run("status POSTHOUSE_CREDENTIAL=\(line)"),
      desk.run("credential show \(line)"), desk.run("credential create bob --root \(line)"),
      desk.run("credential show", environment: ["POSTHOUSE_CREDENTIAL_FILE": line]),
      desk.run("credential show", environment: ["POSTHOUSE_CREDENTIAL": desk.path + "/cred"]),
    ]
    for done in refusals { #expect(done.code == .usage && !done.error.contains("phc1_")) }
    #expect(desk.run("credential show", environment: ["POSTHOUSE_CREDENTIAL": line]).code == .done)
  }

  @Test("The key of a credential that cannot be written is revoked")
  func lostOutput() {
    let done = desk.run("credential create bob --root @root", failure: .readerGone)
    #expect(done.code == .failed && done.error.contains("revoked again") && desk.keys.isEmpty)
  }

  @Test("Files saved as UTF-16 are read, and show prints no secret", arguments: OutputForm.allCases)
  func show(form: OutputForm) throws {
    try desk.write("root", desk.text("root") + "\r\n", encoding: .utf16)
    try desk.write("secret", secret + "\r\n", encoding: .utf16)
    let made = try desk.issue("create bob --import-secret-file @secret")
    #expect(made.terms.importedSecret == secret)
    let shown = desk.run("credential show @cred -o \(form.rawValue)").output
    #expect(shown.contains(made.certificate.fingerprint))
    for hidden in [secret, "sk_live_", "phc1_"] { #expect(!shown.contains(hidden)) }
  }

  @Test("Renewing keeps the terms, needs no node, and refuses another root")
  func renew() throws {
    let old = try desk.issue("create bob --serve a --expires 30d --trust globex=\(fingerprint)")
    let asked = desk.requests.count
    let new = try desk.issue("renew @cred --offline")
    #expect(new.terms == old.terms && new.certificate != old.certificate)
    #expect(desk.requests.count == asked)
    desk.run("root create acme --out @other")
    for verb in ["renew", "rotate"] {
      #expect(desk.run("credential \(verb) @cred --root @other").code == .conflict)
    }
  }

  @Test("Skills, trust and distrust can be removed again")
  func removal() throws {
    let plain = try desk.issue("create bob --serve a")
    let more = try desk.issue(
      "renew @cred --serve b --trust x=\(fingerprint) --distrust \(fingerprint)")
    #expect(more.terms.skills == ["a", "b"] && more.terms.distrusted == [fingerprint])
    let less = try desk.issue("renew @cred --unserve b --untrust x --undistrust \(fingerprint)")
    #expect(less.terms == plain.terms)
    #expect(desk.run("credential renew @cred --root @root --untrust x").code == .usage)
  }

  @Test("Rotating names the old key, and drops no generation unasked")
  func rotate() throws {
    try desk.issue("create bob --generation 7")
    let done = desk.run("credential rotate @cred --root @root --out @cred")
    #expect(done.error.contains("posthouse key revoke \(desk.keys[0].keyID)"))
    #expect(try desk.issue("renew @cred").terms.generations == 1...8)
    #expect(desk.run("credential rotate @cred --root @root").error.contains("--drop-earlier"))
    #expect(desk.run("credential renew @cred --root @root --generation 7").code == .usage)
    try desk.issue("renew @cred --drop-earlier")
    #expect(try desk.issue("rotate @cred").terms.generations == 8...9)
  }

  @Test("A new key has the limits of the old one, and may serve the credential's skills")
  func newKey() throws {
    try desk.issue("create bob --serve a --publish acme/team/*")
    try desk.issue("rotate @cred --new-key --serve b")
    #expect(desk.keys.count == 2 && desk.keys.last?.binding?.publish == ["acme/team/*"])
    #expect(desk.keys.last?.binding?.read == ["acme/skills/a", "acme/skills/b"])
  }

  @Test(
    "The URL is one that reaches the node, or none",
    arguments: [
      ("https://n1:8443 http://127.0.0.1:1", nil, "https://n1:8443"),
      ("https://0.0.0.0:8443 http://127.0.0.1:1", nil, nil),
      ("https://[::]:8443", "n1", "https://n1:8443"),
      ("https://127.0.0.1:2 http://127.0.0.1:1", nil, "http://127.0.0.1:1"),
      ("http://127.0.0.1:1", "n1", nil), ("http://", nil, nil), ("http://n1:80", nil, nil),
    ] as [(String, String?, String?)])
  func url(listed: String, host: String?, chosen: String?) {
    let urls = listed.split(separator: " ").map(String.init)
    #expect(RelayUrl.choose(from: urls, remoteHost: host, hasCA: false) == chosen)
  }

  @Test("A new key loses a removed skill, and never becomes unlimited by that")
  func unserve() throws {
    try desk.issue("create bob --serve a --serve b --read acme/skills/a")
    try desk.issue("renew @cred --new-key --unserve b")
    #expect(desk.keys.last?.binding?.read == ["acme/skills/a"])
    #expect(desk.run("credential renew @cred --root @root --new-key --unserve a").code == .usage)
  }

  @Test("A stale copy does not replace its successor")
  func staleCopy() throws {
    try desk.write("stale", desk.issue("create bob").text)
    try desk.issue("rotate @stale")
    #expect(desk.run("credential rotate @stale --root @root --out @cred").code == .conflict)
  }

  @Test("A node that runs on the default directory comes before the development node")
  func devOrder() throws {
    let dev = try #require(DevDirectory(["XDG_STATE_HOME": desk.path]))
    try FileManager.default.createDirectory(atPath: dev.data, withIntermediateDirectories: true)
    try desk.write("posthouse/dev/credential", "")
    let first = try ListenSocket(.unix(path: dev.socket))
    defer { first.close() }
    #expect(NodeTarget.unnamed(desk.path, dev: dev) == .dev(socket: dev.socket))
    let second = try ListenSocket(.unix(path: desk.path + "/admin.sock"))
    defer { second.close() }
    #expect(NodeTarget.unnamed(desk.path, dev: dev) == .data(desk.path, isExplicit: false))
  }

  @Test("The development credential is renewed before it expires")
  func devRenewal() throws {
    let directory = try #require(DevDirectory(["XDG_STATE_HOME": desk.path]))
    try FileManager.default.createDirectory(
      atPath: directory.path, withIntermediateDirectories: true)
    var credential = try DevCredential(in: directory)
    for (day, issued) in [(1, 1), (300, 1), (340, 340)] as [(Int64, Int64)] {
      try credential.refresh(at: day * 86_400)
      let written = try SecretInput.credential(directory.credential)
      #expect(written.certificate.issuedUnix == issued * 86_400)
    }
  }
}
