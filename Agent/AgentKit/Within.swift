internal import class Report.Lock

/// Runs the work for at most so long. When the time is over, or the caller's task is cancelled, the work is told to stop and
/// nobody waits for it any more: what it had sent by then may still take effect.
/// - Throws: what the work throws; `timeout`; `cancelled`.
func within<T: Sendable>(
  _ timeout: Duration?, _ what: String,
  _ work: @escaping @Sendable () async throws(AgentError) -> T
) async throws(AgentError) -> T {
  let race = Race<T>()
  let running = Task {
    do throws(AgentError) {
      race.end(.success(try await work()))
    } catch {
      race.end(.failure(error))
    }
  }
  defer { running.cancel() }
  return try await race.result(within: timeout, what)
}

/// Does its work when nobody holds it any more: an event loop that has ended drops what it is given.
final class WhenDropped: Sendable {
  private let work: @Sendable () -> Void
  init(_ work: @escaping @Sendable () -> Void) { self.work = work }
  deinit { work() }
}

/// Keeps the first of several results, for those that wait.
final class Race<T: Sendable>: Sendable {
  typealias Outcome = Result<T, AgentError>
  private struct State {
    var outcome: Outcome?
    var waiting: [CheckedContinuation<Outcome, Never>] = []
  }
  private let state = Lock(State())

  /// Whether there is no result yet.
  var isOpen: Bool { state.withLock { $0.outcome == nil } }

  func end(_ outcome: Outcome) {
    let waiting = state.withLock { state -> [CheckedContinuation<Outcome, Never>] in
      if state.outcome != nil { return [] }
      state.outcome = outcome
      return exchange(&state.waiting, with: [])
    }
    for one in waiting { one.resume(returning: outcome) }
  }

  func result() async -> Outcome {
    await withCheckedContinuation { continuation in
      let outcome = state.withLock { state in
        if state.outcome == nil { state.waiting.append(continuation) }
        return state.outcome
      }
      if let outcome { continuation.resume(returning: outcome) }
    }
  }

  /// The result, or `timeout` or `cancelled`, which end the race.
  func result(within timeout: Duration?, _ what: String) async throws(AgentError) -> T {
    let timer = timeout.map { timeout in
      Task {
        try? await Task.sleep(for: timeout)
        if !Task.isCancelled { end(.failure(.timeout(what))) }
      }
    }
    defer { timer?.cancel() }
    return try await withTaskCancellationHandler {
      await result()
    } onCancel: {
      end(.failure(.cancelled))
    }.get()
  }
}
