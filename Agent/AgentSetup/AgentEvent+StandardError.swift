package import AgentBase
internal import AgentProcess

extension AgentEvent {
  /// Writes a warning for a program that has no log of its own. Other levels are dropped.
  package func warnOnStandardError(agent: String) {
    if level == .warning { StandardError.post("posthouse: \(agent): \(text)\n") }
  }
}
