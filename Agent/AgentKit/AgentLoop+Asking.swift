internal import AgentHost

extension AgentLoop {
  /// An operation of the core that a task waits for. SAFETY: touched on the loop only.
  private final class Operation: @unchecked Sendable {
    var running = Cancellation()
    var closer = Cancellation()

    func stop() {
      running.cancelAndClear()
      closer.cancelAndClear()
    }
  }

  /// Starts an operation of the core on the loop, and waits for its result. Cancelling the task cancels the operation.
  /// - Throws: the operation's error; `cancelled`; `closed` once the agent has closed.
  func ask<Value: Sendable>(
    closed: AgentError = .closed, isolation: isolated (any Actor)? = #isolation,
    _ start: @escaping @Sendable (@escaping ResultCallback<Value>) -> Cancellation
  ) async throws(AgentError) -> Value {
    if Task.isCancelled { throw .cancelled }
    let race = Race<Value>()
    let operation = begin(start, for: race, closed: closed)
    defer { if Task.isCancelled { post { operation.stop() } } }
    return try await race.result(within: nil, "asking")
  }

  /// Only the loop holds `dropped`, so the race ends when the loop drops the post, or closes later.
  private func begin<Value>(
    _ start: @escaping @Sendable (@escaping ResultCallback<Value>) -> Cancellation,
    for race: Race<Value>, closed: AgentError
  ) -> Operation {
    let operation = Operation()
    let dropped = WhenDropped { race.end(.failure(closed)) }
    post { [self] in
      operation.closer = onClose { withExtendedLifetime(dropped) { operation.stop() } }
      operation.running = start { result in
        race.end(result)
        operation.stop()
      }
    }
    return operation
  }
}
