import AgentTesting
import Testing

@testable import AgentKit

@Suite("A skill's secret between workers", .timeLimit(.minutes(10)))
struct SecretHandOverTests {
  /// Returns once the agent serves the skill, or throws why it cannot.
  private func serve(_ agent: Agent) async throws {
    var options = ServeOptions()
    options.drainsOnSigterm = false
    let serving = Race<Void>()
    Task { [options] in
      do throws(AgentError) {
        try await agent.serve(
          "work", options, onServing: { _ in serving.end(.success(())) }, handler: { _ in nil })
      } catch {
        serving.end(.failure(error))
      }
    }
    try await serving.result(within: .seconds(30), "serving")
  }

  @Test(
    "A trusted agent gets the secret only if its name has the bytes of the worker's name",
    arguments: [("caf\u{e9}", true), ("cafe\u{301}", false)])
  func spellings(name: String, getsSecret: Bool) async throws {
    let relay = try LocalRelay()
    defer { relay.end() }
    let first = try relay.agent("caf\u{e9}")
    var settings = relay.settings("second")
    settings.identity = name
    let second = try Agent(settings)
    try await first.trust(name, tenant: "acme", fingerprint: second.fingerprint)
    try await serve(first)
    do {
      try await serve(second)
      #expect(getsSecret)
    } catch let error as AgentError {
      #expect(!getsSecret && error.text.contains("as another worker"), "\(error)")
    }
    for agent in [first, second] { await agent.close() }
  }
}
