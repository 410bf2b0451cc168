internal import ChannelMessages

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

  func begin(
    _ purpose: CallOrder.Purpose, _ mode: CallOrder.Mode = .collect, wait: Duration?
  ) async throws(AgentError) -> CallLine {
    try await agent.begin(skill, CallOrder(purpose, key: key, wait: wait, mode: mode))
  }
}

/// How far a call has come. All but `progress` is the relay's word.
public struct CallStatus: Sendable, Equatable {
  public enum State: String, Sendable {
    /// The call was never stored, or is no longer.
    case unknown
    /// By its caller, or before a retry.
    case delayed
    case waiting, running, succeeded, failed, cancelled
    case deadLetter = "dead_letter"
  }
  public var state: State
  /// The number of attempts so far.
  public var attempt: Int
  /// The newest report of the latest attempt, also after that attempt has ended.
  public var progress: Payload?
  /// The state in words.
  public var detail: String
  /// The error code of a call that has failed; otherwise empty.
  public var code: String

  init(_ response: QueueResponse, progress: Payload?) {
    state =
      switch response.stage {
      case .waiting: .waiting
      case .delayed: .delayed
      case .running: .running
      case .succeeded: .succeeded
      case .failed: .failed
      case .cancelled: .cancelled
      case .deadLetter: .deadLetter
      default: .unknown
      }
    attempt = Int(response.attempt)
    self.progress = progress
    detail = response.reason
    code = response.code == "deadline_exceeded" ? "timeout" : response.code
  }
}
