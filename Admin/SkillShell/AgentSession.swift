internal import AgentKit
internal import Control
internal import Report
internal import Settings
internal import ShellProcess

/// The open agent of one command. Commands are synchronous: the main thread waits for the agent's tasks, and prints.
final class AgentSession: Sendable {
  let agent: Agent
  let log: ShellLog
  private let isInterrupted = Lock(false)
  private let onSignal: Lock<@Sendable (Int32) -> Void>

  /// Opens the agent for `body`. A stop signal closes it, which cancels calls without a key, and then ends the process.
  static func run(_ call: Call, _ body: (AgentSession) throws -> Void) throws {
    let session = try AgentSession(call)
    defer { _ = try? session.wait { await $0.close() } }
    try body(session)
  }

  private init(_ call: Call) throws {
    log = ShellLog(terminal: call.renderer.terminal, isJson: call.renderer.isJson)
    onSignal = Lock { OwnProcess.die(of: $0) }
    OwnProcess.watchStopSignals { [onSignal] number in
      let receive = onSignal.withLock { $0 }
      receive(number)
    }
    let source = AgentSource(environment: call.environment, option: call.parsed.value)
    let limit = try call.duration("--wait") ?? call.answerTimeout()
    agent = try Agent(Self.locate(source, within: limit, log))
    handleSignals { [self] in interrupt(by: $0) }
  }

  private static func locate(_ source: AgentSource, within limit: Duration, _ log: ShellLog) throws
    -> AgentSettings
  {
    let lastWarning = Lock<String?>(nil)
    do {
      return try blocking(within: limit) {
        try await source.settings { event in
          guard event.level == .warning else { return }
          lastWarning.withLock { $0 = event.text }
          log.write(.warning, event.text)
        }
      }
    } catch let error as AgentError {
      throw error.explained(by: lastWarning.withLock { $0 })
    }
  }

  /// Replaces the reaction to stop signals.
  func handleSignals(_ receive: @escaping @Sendable (Int32) -> Void) {
    onSignal.withLock { $0 = receive }
  }

  func wait<Value: Sendable>(_ work: @escaping @Sendable (Agent) async throws -> Value) throws
    -> Value
  {
    // The signal is about to end the process, so the error of the closed agent is not printed.
    defer { if isInterrupted.withLock({ $0 }) { Signal().wait() } }
    return try blocking { [agent] in try await work(agent) }
  }

  /// The default reaction to a stop signal closes the agent, and then ends the process.
  func interrupt(by number: Int32) {
    isInterrupted.withLock { $0 = true }
    handleSignals { OwnProcess.die(of: $0) }
    Task {
      await agent.close()
      OwnProcess.die(of: number)
    }
  }
}

extension AgentError {
  fileprivate static let late = AgentError(
    .transport, "unreachable", "no node has answered in time")

  /// Adds the agent's last warning to the timeout of `blocking`, which knows no cause.
  func explained(by warning: String?) -> AgentError {
    guard self == .late, let warning else { return self }
    return AgentError(kind, code, "\(text); last warning: \(warning)")
  }
}

/// Blocks this thread until a task has done the work. Throws `unreachable` after `limit`.
func blocking<Value: Sendable>(
  within limit: Duration? = nil, _ work: @escaping @Sendable () async throws -> Value
) throws -> Value {
  let outcome = Lock<Result<Value, any Error>>(.failure(AgentError.late))
  let done = Signal()
  let task = Task.detached {
    do {
      let value = try await work()
      outcome.withLock { $0 = .success(value) }
    } catch {
      outcome.withLock { $0 = .failure(error) }
    }
    done.raise()
  }
  defer { task.cancel() }
  _ = done.wait(milliseconds: limit.map { Int($0 / .milliseconds(1)) } ?? .max)
  return try outcome.withLock { $0 }.get()
}
