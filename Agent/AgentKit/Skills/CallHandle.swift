internal import class Report.Lock

/// A call with an idempotency key. None of its methods starts the call. Any agent with the name and the credential or skill
/// secret of the one that has made the call can use it.
public struct CallHandle: Sendable {
  public let skill: String
  public let key: String
  /// The user whose own the key is.
  public let user: String?
  let agent: Agent
  private let learnt: Lock<(id: String?, worker: String?)> = Lock((nil, nil))

  /// The call's id, for `posthouse queue call`. It is known after `submit`, or after a status, a part or a question.
  public var id: String? { learnt.withLock { $0.id } }

  /// The address of the worker, once the result of a call that a session has submitted is read.
  public var worker: String? { learnt.withLock { $0.worker } }

  /// Asks the relay how far the call has come.
  /// - Throws: `timeout`; `unimplemented` from a relay of 0.2.0.
  public func status(wait: Duration = .seconds(30)) async throws(AgentError) -> CallStatus {
    guard case .status(let status) = try await begin(.status, wait: wait).next() else {
      throw .agentClosed
    }
    return status
  }

  /// Waits for the result; `wait` nil: until the call ends. Without `onQuestion`, a question waits for another answerer.
  /// - Throws: as `Agent.call` does, and `not_found` if the relay does not have the call.
  public func result(wait: Duration? = nil, onQuestion: QuestionHandler? = nil)
    async throws(AgentError) -> Payload
  {
    try await begin(.follow, wait: wait, onQuestion: onQuestion).collect()
  }

  /// Reads the parts of the result from the first one. A call that has failed yields its stored parts before it throws.
  public func stream(wait: Duration? = nil, onQuestion: QuestionHandler? = nil)
    async throws(AgentError) -> CallStream
  {
    CallStream(line: try await begin(.follow, .stream, wait: wait, onQuestion: onQuestion))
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
    _ purpose: CallOrder.Purpose, _ mode: CallOrder.Mode = .collect, wait: Duration?,
    onQuestion: QuestionHandler? = nil
  ) async throws(AgentError) -> CallLine {
    try await begin(
      CallOrder(purpose, key: key, user: user, wait: wait, mode: mode), onQuestion: onQuestion)
  }

  func begin(_ order: CallOrder, onQuestion: QuestionHandler? = nil) async throws(AgentError)
    -> CallLine
  {
    try await agent.begin(skill, order, onQuestion: onQuestion, watcher: watcher)
  }

  /// Returns once the relay has stored the call.
  func submit(_ request: Payload, _ order: CallOrder) async throws(AgentError) {
    _ = try await agent.begin(skill, request, order, watcher: watcher).next()
  }

  private var watcher: CallRouter.Watcher {
    { [learnt] event in
      switch event {
      case .accepted(let id), .piece(_, let id?, _): learnt.withLock { $0.id = id }
      case .status(let status): learnt.withLock { $0.id = status.id }
      case .question(let question): learnt.withLock { $0.id = question.callID }
      case .failed(let error): learnt.withLock { $0.id = $0.id ?? error.callID }
      case .worker(let address): learnt.withLock { $0.worker = address }
      default: break
      }
    }
  }
}
