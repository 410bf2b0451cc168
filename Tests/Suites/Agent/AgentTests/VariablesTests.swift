import AgentKit
import Testing

@Suite("An agent's variables")
struct VariablesTests {
  private func read(_ more: [String: String]) async throws -> AgentSettings {
    let older = [
      "SKYTALE_RELAY": "http://old:1", "SKYTALE_API_URL": "http://old:2", "SKYTALE_API_KEY": "old",
      "SKYTALE_REGISTRY": "http://old:3", "SKYTALE_IDENTITY": "alice", "SKYTALE_DATA_DIR": "/old",
    ]
    return try await .fromEnvironment(environment: older.merging(more) { $1 })
  }

  @Test("The older name counts where the new one is unset or blank")
  func older() async throws {
    let settings = try await read(["POSTHOUSE_API_KEY": " \n"])
    #expect(settings.relay == "http://old:1" && settings.api == "http://old:2")
    #expect(settings.registry == "http://old:3" && settings.apiKey == "old")
    #expect(settings.identity == "alice" && settings.directory == "/old")
  }

  @Test("Variables alone set up an agent behind a proxy")
  func proxy() async throws {
    let settings = try await read([
      "POSTHOUSE_URL": "https://proxy", "POSTHOUSE_RELAY": "https://proxy:5443",
      "POSTHOUSE_API_KEY": "new\n", "POSTHOUSE_AUTHORITY": "ca.pem", "POSTHOUSE_NEAREST": "False",
      "POSTHOUSE_AGENT_QUIC": "0", "POSTHOUSE_REGISTRATION": "private",
    ])
    #expect(settings.api == "https://proxy" && settings.relay == "https://proxy:5443")
    #expect(settings.apiKey == "new" && settings.authority == "ca.pem")
    #expect(settings.nearest == false && !settings.quic && settings.registration == .private)
    #expect(settings.registry == AgentSettings.localRegistry)
  }

  @Test(
    "An error names the variable",
    arguments: ["NEAREST", "CARRIER", "AGENT_QUIC", "REGISTRATION", "CALL_REPLAY_WINDOW"])
  func invalid(name: String) async {
    let error = await #expect(throws: AgentError.self) {
      try await read(["POSTHOUSE_" + name: "maybe"])
    }
    #expect(error?.text.hasPrefix("POSTHOUSE_\(name) must be") == true)
  }
}
