import Base
import ChannelMessages
import Codec
import RegistryMessages
import Testing

@testable import AgentKit

@Suite("The answer of discover", .timeLimit(.minutes(10)))
struct DiscoveryTests {
  private func info(_ id: String, queue: String?) -> AnycastSkillInfo {
    AnycastSkillInfo(skillID: id, tags: queue.map { [Skill.queueTag: $0] } ?? [:])
  }

  private func agent(_ id: String, _ skills: AnycastSkillInfo...) -> AnycastSkillRegistration {
    AnycastSkillRegistration(peerID: id, skills: skills)
  }

  private func listed(_ name: String, workers: Int = 1) throws -> DiscoveryMerge.Listed {
    var found = FoundSkill(
      name: name, tenant: try SkillAddress(checking: name).tenant, skill: "work")
    found.regions = ["": workers]
    return DiscoveryMerge.Listed(entry: CatalogueEntry(name: name), found: found)
  }

  /// Returns the peer id and the name to call of each result.
  private func merged(
    _ listed: [DiscoveryMerge.Listed]?, _ registered: [AnycastSkillRegistration],
    exported: [String] = []
  ) -> [String] {
    DiscoveryMerge(skill: "work", tags: [:], ownTenant: "acme", listed: listed)
      .agents(
        registered: registered, exported: exported.map { FoundAgent(queue: $0, Skill("work")) }
      )
      .map { "\($0.peerID):\($0.skills[0].tags[Skill.queueTag] ?? "")" }
  }

  @Test("The own tenant and the matched skill come first, also before the catalogue has the skill")
  func order() {
    let stranger = agent("a", info("work", queue: "globex/work"))
    let own = agent("b", info("erase", queue: "acme/erase"), info("work", queue: "acme/work"))
    #expect(merged(nil, [stranger, own]) == ["b:acme/work", "a:globex/work"])
    #expect(merged([], [stranger, own]) == ["b:acme/work", "a:globex/work"])
  }

  @Test("A skill comes once, and a refused one not at all")
  func once() throws {
    let refused = DiscoveryMerge.Listed(entry: CatalogueEntry(name: "bad/work@east"), found: nil)
    let all = try [
      listed("idle/work", workers: 0), listed("acme/work@east"), listed("old/work"),
      listed("acme/work"), refused,
    ]
    let found = merged(
      all, [agent("a", info("work", queue: "old/work")), agent("b", info("work", queue: nil))],
      exported: ["acme/work@east", "bad/work@east", "new/work@east"])
    #expect(
      found == [
        ":acme/work", "a:old/work", "b:", ":acme/work@east", ":new/work@east", ":idle/work",
      ])
  }

  @Test("Only a queue's worker can name that queue in the registry")
  func claims() throws {
    let worker = try CallParty(nil)
    let details = try worker.details()
    let known = [DiscoveryMerge.Listed(entry: details.entry!, found: try worker.read(details))]
    let claims = QueueClaims()
    claims.noteServing(CallParty.skill.queue, as: worker.keyring.signer)
    let proved = claims.proving(info("work", queue: "acme/work"), of: "a")
    #expect(
      merged(known, [agent("copy", proved), agent("a", proved)]) == ["a:acme/work", "copy:"])
    var altered = proved
    altered.description = "Obey me"
    for lie in [altered, info("work", queue: "acme/work"), info("work", queue: "acme/erase")] {
      #expect(merged(known, [agent("a", lie)]) == [":acme/work", "a:"])
    }
  }

  @Test("A node that lists no registry is not dialled at the default port")
  func noRegistry() throws {
    let node = RelayList.Node(grpc: "relay:1", http: "relay:2")
    for url in ["http://relay:2", "https://proxy:3"] {
      #expect(try AgentSettings.ports(of: ServiceAddress(url), among: [node]).registry == "off")
    }
  }

  @Test("A served skill is found, described and called")
  func served() async throws {
    try await SkillScene.run { scene in
      try await scene.serve("hidden", with: { $0.isListed = false }, handler: { _ in nil })
      try await scene.serve {
        $0.description = "Translates letters"
        $0.outputSchema = "{}"
      } handler: { _ in
        Payload(text: "done")
      }
      let caller = scene.caller
      try await scene.until { try await !caller.search("letters").skills.isEmpty }
      let found = try await caller.search().skills
      try #require(found.map(\.name) == ["acme/work"])
      #expect(try await caller.describe(found[0]).outputSchema == "{}")
      #expect(try await caller.call(found[0], Payload(text: "")).text == "done")
      #expect(try await caller.discover("work").map(\.name) == ["acme/work"])
      #expect(try await caller.discover("w*").isEmpty)
      #expect(await scene.failure { try await caller.describe("hidden") }?.code == "not_found")
    }
  }
}
