package import Codec

extension Agent {
  /// Calls a method of the relay's `InspectionService` for `posthouse queue`. The command brings the messages, so that the
  /// agents' library does not link those of the operator.
  package func inspect<Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: some ProtoMessage, timeout: Duration
  ) async throws(AgentError) -> Response {
    if isClosed { throw .agentClosed }
    return try await link.bounded(timeout, "inspecting queues") {
      [finder] () async throws(AgentError) in
      try await finder.ask { $0.ask(method, request, feature: "view of queues for tenants", $1) }
    }
  }

  /// The same at a peer cluster, where the agent signs in as a guest.
  package func inspect<Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: some ProtoMessage, at peer: String, timeout: Duration
  ) async throws(AgentError) -> Response {
    if isClosed { throw .agentClosed }
    return try await link.bounded(timeout, "asking \(peer)") {
      [links] () async throws(AgentError) -> Response in
      try await links.link(to: peer).askOptional(method, request)
    }
  }

  /// The same for a request that changes a queue. It is repeated only after `rate_limited`, which proves that it had no effect.
  package func inspectOnce<Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: some ProtoMessage, timeout: Duration
  ) async throws(AgentError) -> Response {
    if isClosed { throw .agentClosed }
    return try await link.bounded(timeout, "changing a queue") {
      [link] () async throws(AgentError) -> Response in
      while !Task.isCancelled {
        do throws(AgentError) {
          return try await link.askOptional(method, request)
        } catch {
          guard error.code == "rate_limited" else { throw error }
        }
        await link.rest(.milliseconds(500), begunAt: link.moves)
      }
      throw .cancelled
    }
  }
}
