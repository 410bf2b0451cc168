/// A whole result whose parts are not joined, as JSON values cannot be. All parts are those of one attempt.
package struct CallParts: Sendable {
  package var parts: [Payload] = []
  /// Whether the handler has yielded the parts. Otherwise it has returned the only one.
  package var isStreamed = false
  package var callID: String?
}

extension Agent {
  /// Like `call`.
  package func callParts(
    _ skill: String, _ request: Payload, _ options: CallOptions, onQuestion: QuestionHandler? = nil
  )
    async throws(AgentError) -> CallParts
  {
    try await begin(skill, request, CallOrder(options, .collect), onQuestion: onQuestion)
      .collectParts()
  }
}

extension CallHandle {
  /// Like `result`.
  package func resultParts(wait: Duration?, onQuestion: QuestionHandler? = nil)
    async throws(AgentError) -> CallParts
  {
    try await begin(.follow, wait: wait, onQuestion: onQuestion).collectParts()
  }
}
