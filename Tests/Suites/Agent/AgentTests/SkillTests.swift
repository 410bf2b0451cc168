import AgentTesting
import MLS
import MLSCrypto
import RegistryMessages
import Testing

@testable import AgentChannels
@testable import AgentKit

@Suite("Agents and their skills", .timeLimit(.minutes(10)), .serialized)
struct SkillTests {
  @Test("A private registration is found only by agents that ask as its tenant")
  func privately() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let agents = try [AgentSettings.Registration.private, .tenant, .open].map { registration in
      var settings = relay.settings(registration.rawValue)
      settings.registration = registration
      return try Agent(settings)
    }
    try await agents[0].register([Skill("sum")])
    #expect(try await agents[1].discover("sum").map(\.name) == ["private"])
    #expect(try await agents[2].discover("sum").isEmpty)
    await agents[0].close()
    #expect(try await agents[1].discover("sum").isEmpty)
    for agent in agents { await agent.close() }
  }

  @Test("An agent is found by skill and tags while it runs")
  func found() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let bob = try relay.agent("bob")
    let skill = Skill("translate", description: "German to English", tags: ["from": "de"])
    try await alice.register([skill, Skill("sum")], description: "a translator")
    let found = try await bob.discover("translate", tags: ["from": "de"])
    #expect(
      found.map { [$0.peerID, $0.name, $0.description] } == [
        [alice.peerID, "alice", "a translator"]
      ])
    #expect(found.first?.skills == [skill, Skill("sum")])
    #expect(try await bob.discover("translate", tags: ["from": "fr"]).isEmpty)
    try await alice.register([Skill("sum")])
    #expect(try await bob.discover("translate").isEmpty)
    try await alice.unregister()
    #expect(try await bob.discover("sum").isEmpty)
    try await alice.register([Skill("sum")])
    await alice.close()
    #expect(try await bob.discover("sum").isEmpty)
    await #expect { try await bob.register([]) } throws: {
      ($0 as? AgentError)?.code == "bad_request"
    }
    await #expect { _ = try await bob.discover("") } throws: {
      ($0 as? AgentError)?.code == "bad_request"
    }
    await bob.close()
  }

  @Test("Tags that agents have for each other are not shown to programs")
  func innerTags() {
    let tags = ["posthouse-addresses": "/ip4/127.0.0.1", "posthouse-contact": "a/b/c", "to": "en"]
    #expect(Skill(AnycastSkillInfo(skillID: "s", tags: tags)).tags == ["to": "en"])
  }

  @Test("Heartbeats keep a registration alive, also over a restart of the registry")
  func heartbeats() async throws {
    let relay = try LocalRelay(settings: ["registry.ttl=3s"])
    defer { relay.end() }
    let alice = try relay.agent("alice")
    let bob = try relay.agent("bob")
    try await alice.register([Skill("sum")])
    for round in 0..<8 {
      if round == 4 { try relay.restart() }
      try await Task.sleep(for: .seconds(1))
      #expect(try await bob.discover("sum").count == 1, "round \(round)")
    }
    await alice.close()
    await bob.close()
  }

  @Test("An agent that was found by its skill can be asked into a channel, and may decline")
  func asked() async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    var settings = relay.settings("alice")
    settings.contact = "acme/contacts"
    let alice = try Agent(settings)
    let bob = try relay.agent("bob")
    try await alice.register([Skill("sum")])
    let channel = try await bob.create("acme/team/room")
    let found = try #require(try await bob.discover("sum").first)
    let program = Task { () async throws -> [AgentChannel] in
      var joined: [AgentChannel] = []
      for await offer in alice.offers {
        #expect(offer.name == "bob" && offer.peerID == bob.peerID)
        if offer.channel == "acme/team/other" {
          try await alice.decline(offer)
          break
        }
        joined.append(try await alice.accept(offer))
      }
      return joined
    }
    try await channel.invite(found)
    #expect(await channel.members == ["bob", "alice"])
    let other = try await bob.create("acme/team/other")
    await #expect { try await other.invite(found) } throws: {
      ($0 as? AgentError)?.code == "declined"
    }
    let joined = try #require(try await program.value.first)
    try await channel.send([1])
    var messages = joined.messages.makeAsyncIterator()
    #expect(try await messages.next()?.data == [1])
    try await bob.register([Skill("ask")])
    let silent = try #require(try await alice.discover("ask").first)
    await #expect { try await joined.invite(silent) } throws: {
      ($0 as? AgentError)?.code == "not_found"
    }
    await alice.close()
    await bob.close()
  }

  @Test("A name at registries is libp2p's for the agent's key")
  func peerName() {
    let key: [UInt8] = [
      0x03, 0xa1, 0x07, 0xbf, 0xf3, 0xce, 0x10, 0xbe, 0x1d, 0x70, 0xdd, 0x18, 0xe7, 0x4b, 0xc0,
      0x99, 0x67, 0xe4, 0xd6, 0x30, 0x9b, 0xa5, 0x0d, 0x5f, 0x1d, 0xdc, 0x86, 0x64, 0x12, 0x55,
      0x31, 0xb8,
    ]
    #expect(PeerName.make(key) == "12D3KooWA4Xop1JaT3MHxwYMkCepYsv4iPVopMXwCz5iHYdBfeSB")
  }
}

/// Keys for tests without an agent.
enum SignatureKeys {
  static func make() throws -> SignatureKey { try SignatureKey.generate(ChannelEngine.suite) }
  static func package(_ key: SignatureKey, _ name: String) throws -> KeyPackageSecrets {
    try KeyPackageSecrets(
      key, credential: .basic(identity: Array(name.utf8)), notBefore: 0, notAfter: .max)
  }
}
