internal import AgentHost

extension Agent {
  /// The credential in use, which is the last renewal that the agent has found in its file; nil: the agent has none.
  public nonisolated var credential: AgentCredential? { settings.credential }

  /// Returns the credential in use, as soon as that has another fingerprint.
  package func credential(after fingerprint: String?) async throws(AgentError) -> AgentCredential {
    guard let credentialWatch else { throw .noCredential }
    return try await link.loop.ask(closed: .agentClosed) {
      credentialWatch.credential(after: fingerprint, $0)
    }
  }
}
