import AgentTesting
import Base
import Digest
import FoundationEssentials
import Testing

@testable import AgentChannels
@testable import AgentKit
@testable import AgentSetup
@testable import RelayAccess

@Suite("Settings with a credential", .timeLimit(.minutes(10)))
final class CredentialSettingsTests {
  private let root: TenantRoot
  private let folder =
    FileManager.default.temporaryDirectory.path + "/settings-" + UUID().uuidString
  private let other = String(repeating: "ab", count: 32)

  init() throws {
    root = try TenantRoot(tenant: "acme")
    try FileManager.default.createDirectory(
      atPath: folder + "/posthouse/dev", withIntermediateDirectories: true)
  }

  deinit { try? FileManager.default.removeItem(atPath: folder) }

  private func issue(ageDays: Int64 = 0, _ change: (inout CredentialTerms) -> Void = { _ in })
    throws -> AgentCredential
  {
    var terms = CredentialTerms(agent: "alice")
    terms.url = "https://relay.invalid"
    terms.apiKey = "inner"
    change(&terms)
    return try root.issue(terms, at: Int64(Wall.seconds) - ageDays * 86_400)
  }

  private func save(_ bytes: some Sequence<UInt8>, as name: String = "file") throws -> String {
    try Data(bytes).write(to: URL(filePath: folder + "/" + name))
    return folder + "/" + name
  }

  /// With a relay given, nothing is dialled.
  private func read(_ variables: [String: String]) async throws -> AgentSettings {
    var environment = ["POSTHOUSE_RELAY": "https://relay.invalid"]
    for (name, value) in variables { environment["POSTHOUSE_" + name] = value }
    return try await AgentSettings.fromEnvironment(environment: environment).cleaned().cleaned()
  }

  @Test("The credential supplies what no variable gives")
  func precedence() async throws {
    let line = try issue { $0.authorityPem = "pem" }.text
    let utf16 = "\u{feff}\(line)\r\n".utf16.flatMap { [UInt8($0 & 0xff), UInt8($0 >> 8)] }
    let alone = try await read(["CREDENTIAL_FILE": save(utf16)])
    #expect(alone.identity == "alice" && alone.api == "https://relay.invalid")
    #expect(alone.apiKey == "inner" && alone.directory.isEmpty)
    #expect(alone.pinnedCAs == .pem("pem"))
    #expect(!"\(alone)".contains("inner") && alone.plaintextWarning == nil)
    #expect(
      try await read(["CREDENTIAL": line, "URL": "http://old.invalid"]).plaintextWarning != nil)
    let changed = try await read([
      "CREDENTIAL": line, "URL": "https://proxy.invalid", "TOKEN_FILE": "token", "AUTHORITY": "ca",
      "TRUSTED_ROOTS": " beta@far = \(other.uppercased()),", "DISTRUSTED": other.uppercased(),
      "CALL_REPLAY_WINDOW": "0",
    ])
    #expect(changed.api == "https://proxy.invalid" && changed.pinnedCAs == .file("ca"))
    #expect(changed.apiKey == nil && changed.issuerToken?.tenant == "acme")
    #expect(changed.trustedRoots == ["beta@far": other] && changed.distrusted == [other])
    #expect(changed.replayWindow == .zero)
    let keyless = try issue {
      $0.apiKey = nil
      $0.tokenFile = "token"
    }
    #expect(try await read(["CREDENTIAL": keyless.text]).issuerToken?.tenant == "acme")
  }

  @Test("Wrong settings are refused, and the error shows no secret")
  func refusals() async throws {
    let line = try issue().text
    let file = try save(line.utf8)
    let cases: [String: [[String: String]]] = [
      "bad_credential": [
        ["IDENTITY": "bob"], ["CREDENTIAL": " "], ["REGISTRY": line],
        ["CREDENTIAL": try issue { $0.agent = "a*" }.text],
        ["CREDENTIAL": file],
        ["CREDENTIAL": String(line.dropLast(9))], ["CREDENTIAL": root.text],
        ["CREDENTIAL_FILE": file],
        ["CREDENTIAL": "", "CREDENTIAL_FILE": line], ["CREDENTIAL": "", "CREDENTIAL_FILE": folder],
        ["API_KEY": line], ["IDENTITY": line], ["URL": line], ["SKILL_SECRET": line],
        ["TRUSTED_ROOTS": "acme=" + other], ["TOKEN_FILE": "token", "TENANT": "beta"],
        ["SKILL_SECRET_FILE": file],
      ],
      "credential_expired": [["CREDENTIAL": try issue(ageDays: 366).text]],
      "bad_request": [
        ["TRUSTED_ROOTS": other], ["TRUSTED_ROOTS": "beta=12"], ["DISTRUSTED": line],
        ["CALL_REPLAY_WINDOW": "-1"], ["CALL_REPLAY_WINDOW": "604801"],
        ["CALL_REPLAY_WINDOW": "nan"],
        ["SKILL_SECRET": file], ["SKILL_SECRET_FILE": line],
      ],
      "unauthorized": [["API_KEY": file]],
    ]
    for (code, all) in cases {
      for variables in all {
        let error = await #expect(throws: AgentError.self) {
          try await self.read(["CREDENTIAL": line].merging(variables) { $1 })
        }
        #expect(error?.code == code, "\(variables)")
        #expect(error?.description.contains(line.prefix(30)) == false)
      }
    }
  }

  @Test(
    "A path is a skill secret only inside a file",
    arguments: [
      "/run/secrets/posthouse/skillsecret", "/srv2/posthouse/translator/skillSecret",
      "secrets/production/POSTHOUSE_SKILL_SECRET", "~/Library/Application Support/MyApp/secret",
      "\"./secrets/production/skill-secret\"", "translator-production-skill-secret.txt",
      "C:\\Users\\Alice\\AppData\\posthouse\\secret", "$CREDENTIALS_DIRECTORY/skill-secret",
    ])
  func paths(path: String) async throws {
    var variables = ["IDENTITY": "alice", "DATA_DIR": folder, "SKILL_SECRET": path]
    let error = await #expect(throws: AgentError.self) { try await self.read(variables) }
    #expect(error?.remedy.contains("POSTHOUSE_SKILL_SECRET_FILE") == true)
    variables["SKILL_SECRET"] = nil
    variables["SKILL_SECRET_FILE"] = try save((path + "\n").utf8)
    #expect(try await read(variables).skillSecret == path)
  }

  @Test("A damaged file is refused with the position")
  func damaged() throws {
    let file = try save(Array("\r\nabc".utf8) + [0xff])
    let error = #expect(throws: AgentError.self) { try AgentCredential.read(file: file) }
    #expect(error?.text.hasSuffix("line 2, column 4") == true)
  }

  @Test("Random secrets with slashes are no paths")
  func randomSecrets() {
    for seed in UInt8.min...UInt8.max {
      let text = StandardBase64.encode(sha256([seed]))
      for secret in [text, "/" + text, "/" + text.prefix(31), "phs_" + text.prefix(40)] {
        #expect(!PathShape.matches(secret))
      }
    }
    #expect(!PathShape.matches("correct horse and/or battery staple"))
    #expect(!PathShape.matches("production/" + other))
  }

  @Test("An expiry is announced daily for 30 days, and as soon as it has passed")
  func expiry() throws {
    let credential = try issue()
    let certificate = credential.certificate
    var warnings = ExpiryWarnings(credential)
    let hours = (Int64(-1_000)...30).filter {
      warnings.next(at: certificate.expiresUnix + $0 * 3_600) != nil
    }
    let daily: [Int64] = Array(stride(from: -720, through: 0, by: 24))
    #expect(hours == daily + [1, 25])
  }

  @Test("An agent without any settings is pointed to posthouse dev")
  func advice() {
    var settings = AgentSettings(
      relay: "", api: AgentSettings.localApi, identity: "a", directory: "a")
    let error = AgentError(.transport, "unreachable", "")
    #expect(settings.suggestingDev(error).remedy.contains("posthouse dev"))
    settings.apiKey = "key"
    #expect(settings.suggestingDev(error) == error)
  }

  @Test("An agent in memory serves and refuses channels; one of posthouse dev has a directory")
  func state() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let worker = try Agent(
      relay.settings(credential: relay.credential("worker", serving: ["echo"])))
    var options = ServeOptions()
    options.drainsOnSigterm = false
    let serving = Task { [options] in
      try await worker.serve("echo", options) { _ in Payload(text: "hello") }
    }
    let refusal = await #expect(throws: AgentError.self) { try await worker.create("acme/a/b") }
    #expect(refusal?.remedy.contains("POSTHOUSE_DATA_DIR") == true)
    await #expect(throws: AgentError.self) { try await worker.makeKeyPackage() }

    _ = try save(relay.credential("*").text.utf8, as: "posthouse/dev/credential")
    let caller = try Agent(
      await .fromEnvironment(identity: "a", environment: ["XDG_STATE_HOME": folder]))
    #expect(caller.settings.directory == folder + "/posthouse/dev/agents/61")
    #expect(try await caller.call("echo", Payload(text: "")).text == "hello")
    _ = try await caller.create("acme/a/b")
    await caller.close()
    await worker.close()
    try await serving.value
  }
}
