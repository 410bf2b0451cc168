import AgentTesting
import Base
import ChannelMessages
import FoundationEssentials
import Testing

@testable import AgentChannels
@testable import AgentKit
@testable import AgentSetup

@Suite("The renewal of a credential", .timeLimit(.minutes(10)))
final class CredentialRenewalTests {
  private let root: TenantRoot
  private let file: String =
    FileManager.default.temporaryDirectory.path + "/renewal-" + UUID().uuidString
  private let now = Int64(Wall.seconds)

  init() throws { root = try TenantRoot(tenant: "acme") }

  deinit { try? FileManager.default.removeItem(atPath: file) }

  @discardableResult
  private func save(
    by other: TenantRoot? = nil, age: Int64 = 0,
    _ change: (inout CredentialTerms) -> Void = { _ in }
  ) throws -> AgentCredential {
    var terms = CredentialTerms(agent: "shop")
    terms.url = "https://old.invalid"
    terms.apiKey = "old"
    change(&terms)
    try Data((other ?? root).issue(terms, at: now - age).text.utf8).write(to: URL(filePath: file))
    return try .read(file: file)
  }

  @Test(
    "A credential of another tenant, root or name is no renewal, nor is an older or expired one")
  func objections() throws {
    let first: AgentCredential = try save(age: 10) { $0.lifeSeconds = 100 }
    func expect(_ words: String) {
      let error = #expect(throws: AgentError.self) { try first.renewal(for: "shop", at: now) }
      #expect(error?.text.includes(words) == true)
    }
    #expect(try first.renewal(for: "shop", at: now) == nil)
    try save(by: TenantRoot(tenant: "globex"))
    expect("the tenant globex")
    try save(by: TenantRoot(tenant: "acme"))
    expect("another root")
    try save { $0.agent = "other" }
    expect("the agent other")
    try save(age: 5) { $0.lifeSeconds = 1 }
    expect("expired at")
    try save(age: 11)
    expect("is older")
    #expect(try first.renewal(for: "shop", at: now + 91) != nil)
  }

  @Test(
    "The key and the URL follow the file, unless the program has given its own",
    arguments: [false, true])
  func settings(hasOwn: Bool) throws {
    var settings = AgentSettings(credential: try save(age: 10))
    if hasOwn {
      settings.apiKey = "own"
      settings.api = "https://own.invalid"
    }
    settings = try settings.cleaned()
    try save { terms in
      terms.apiKey = "new"
      terms.url = "https://new.invalid"
    }
    settings = try settings.cleaned()
    #expect(settings.apiKey == (hasOwn ? "own" : "new"))
    #expect(settings.api == "https://\(hasOwn ? "own" : "new").invalid")
  }

  @Test("The warning of expiry follows the renewed credential")
  func warning() async throws {
    try await SkillScene.run { scene in
      func save(age: Int64, life: Int64) throws -> AgentCredential {
        try self.save(age: age) { terms in
          terms.url = scene.relay.settings("shop").api
          terms.apiKey = scene.relay.apiKey
          terms.lifeSeconds = life
        }
      }
      var settings = scene.relay.settings(credential: try save(age: 3_000, life: 86_400))
      settings.log = { scene.note($0.text) }
      let agent = try Agent(settings)
      let expiry = try save(age: 2_900, life: 3_600).certificate.expiryText
      try await scene.until {
        scene.notes.contains { $0.includes("the credential expires at \(expiry)") }
      }
      await agent.close()
    }
  }

  @Test(
    "A renewal endorses the queue's key again, and a rotation replaces it",
    arguments: [UInt32(1), 2])
  func queueKey(generation: UInt32) throws {
    let worker = try CallParty(root) { $0.lifeSeconds = 120 }
    var config: QueueConfig = try worker.serve()
    var terms = CredentialTerms(agent: "shop", skills: ["work"])
    terms.generations = 1...generation
    let later: Int64 = CallParty.now + 60
    _ = worker.keyring.adopt(try root.issue(terms, at: later))
    #expect(worker.keyring.needsKey(at: later, isEndorsementStored: true))
    let key: QueueKey = try worker.keyring.makeKey(at: later, mayReuse: true)
    #expect((key.id == config.keys[0].id) == (generation == 1))
    config.keys = [key]
    #expect(try worker.serve(config, at: later + 600) == config)
  }
}
