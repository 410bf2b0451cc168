/// A call with an idempotency key. None of its methods starts the call. Any agent with the name and the credential or skill
/// secret of the one that has made the call can use it.
public struct CallHandle: Sendable {
  public let skill: String
  public let key: String
  let agent: Agent

  /// Asks the relay how far the call has come.
  /// - Throws: `timeout`; `unimplemented` from a relay of 0.2.0.
  public func status(wait: Duration = .seconds(30)) async throws(AgentError) -> CallStatus {
    guard case .status(let status) = try await begin(.status, wait: wait).next() else {
      throw .agentClosed
    }
    return status
  }

  /// Waits for the result; `wait` nil: until the call ends.
  /// - Throws: as `Agent.call` does, and `not_found` if the relay does not have the call.
  public func result(wait: Duration? = nil) async throws(AgentError) -> Payload {
    try await begin(.follow, wait: wait).collect()
  }

  /// Reads the parts of the result from the first one. A call that has failed yields its stored parts before it throws.
  public func stream(wait: Duration? = nil) async throws(AgentError) -> CallStream {
    CallStream(line: try await begin(.follow, .stream, wait: wait))
  }

  /// Cancels the call, unless it has ended. Returns whether the relay had the call.
  @discardableResult
  public func cancel(wait: Duration = .seconds(30)) async throws(AgentError) -> Bool {
    guard case .cancelled(let wasFound) = try await begin(.cancel, wait: wait).next() else {
      throw .agentClosed
    }
    return wasFound
  }

  /// Erases the call at the relay with its request, result and progress, and frees its key. A call that has not ended is
  /// cancelled. Returns whether the relay had the call.
  /// - Throws: `timeout`; `unimplemented` from a relay before 0.4.0.
  @discardableResult
  public func erase(wait: Duration = .seconds(30)) async throws(AgentError) -> Bool {
    guard case .cancelled(let wasFound) = try await begin(.erase, wait: wait).next() else {
      throw .agentClosed
    }
    return wasFound
  }

  func begin(
    _ purpose: CallOrder.Purpose, _ mode: CallOrder.Mode = .collect, wait: Duration?
  ) async throws(AgentError) -> CallLine {
    try await agent.begin(skill, CallOrder(purpose, key: key, wait: wait, mode: mode))
  }
}
