import AgentTesting
import Testing

@testable import AgentKit

/// Agents without a key, at a node that takes them.
@Suite("Agents without a key", .timeLimit(.minutes(10)))
struct OpenRelayTests {
  @Test("Agents without a key meet by a Welcome that they hand over themselves, and talk")
  func meet() async throws {
    let relay = try LocalRelay(settings: ["auth=open"])
    defer { relay.end() }
    let agents = try ["alice", "bob"].map { name in
      var settings = relay.settings(name)
      settings.apiKey = nil
      return try Agent(settings)
    }
    let mine = try await agents[0].create("acme/team/open")
    let welcome = try await mine.add(try await agents[1].makeKeyPackage())
    let theirs = try await agents[1].join("acme/team/open", welcome: welcome)
    try await mine.send([7])
    var messages = theirs.messages.makeAsyncIterator()
    #expect(try await messages.next()?.data == [7])
    for agent in agents { await agent.close() }
  }
}
