internal import AgentKit
internal import Base
internal import Control
internal import Credentials
internal import Settings
internal import ShellProcess

/// The handler of `skill serve`: it runs a command for each call. The request reaches the command only as standard input.
struct CommandHandler: Sendable {
  /// The types of a call's error. The second one is retried.
  static let failure = "CommandFailed"
  static let temporaryFailure = "TemporaryFailure"

  /// nil: text or bytes, by the output.
  let resultKind: Payload.Kind?
  let streams: Bool
  let maximumBytes: Int
  private let program: Executable
  private let inherited: [String: String]

  init(_ call: Call) throws(Fault) {
    let kind = call.parsed.value("--result") ?? (call.parsed.has("--output-schema") ? "json" : nil)
    resultKind = Payload.Kind.all.first { $0.name == kind }
    if let kind, resultKind == nil {
      throw Fault(.usage, "--result is text, json or bytes, not \"\(kind)\"")
    }
    streams = call.parsed.has("--stream")
    maximumBytes = try call.size("--max-size").map { Int($0) } ?? ShellLimits.payloadBytes
    guard (1...Limits.queueCallBytes).contains(maximumBytes) else {
      throw Fault(.usage, "--max-size is 1 byte to 1GiB")
    }
    program = try Executable(
      Array(call.parsed.arguments.dropFirst()), searchPath: call.environment["PATH"])
    inherited = Self.inheritedVariables(of: call.environment)
  }

  /// Leaves out the agent's variables. Deployments often fill those from variables with other names, so copies of secrets go too.
  static func inheritedVariables(of environment: [String: String]) -> [String: String] {
    let own = environment.filter { $0.key.hasPrefix("POSTHOUSE_") || $0.key.hasPrefix("SKYTALE_") }
    let endings = ["_KEY", "_SECRET", "_TOKEN", "_CREDENTIAL"]
    func bare(_ value: String) -> String { value.filter { !$0.isWhitespace } }
    let secrets = own.filter { name, _ in endings.contains { name.hasSuffix($0) } }.values.map(bare)
      .filter { !$0.isEmpty }
    return environment.filter { name, value in
      own[name] == nil && !secrets.contains(bare(value)) && SecretText.kind(of: value) == nil
    }
  }

  func answer(_ call: SkillCall, log: ShellLog) async throws -> Payload? {
    do {
      let input =
        try await streams ? [call.nextInput() ?? Payload([])] : call.inputParts(most: maximumBytes)
      let command = try start(call, requestKind: input.first?.kind ?? .bytes)
      var attempt = CommandAttempt(command, for: call, input: input, handler: self, log: log)
      return try await withTaskCancellationHandler {
        try await attempt.run()
      } onCancel: {
        command.terminate()
      }
    } catch {
      let text = (error as? AgentError)?.text ?? "\(error)"
      log.write(
        .warning, Task.isCancelled ? "the attempt was cancelled or has timed out" : text,
        call: call.id)
      throw error as? HandlerError ?? HandlerError(text, type: Self.failure)
    }
  }

  private func start(_ call: SkillCall, requestKind: Payload.Kind) throws -> RunningCommand {
    try Task.checkCancellation()
    var variables = inherited
    variables["POSTHOUSE_CALL_ID"] = call.id
    variables["POSTHOUSE_CALL_ATTEMPT"] = "\(call.attempt)"
    variables["POSTHOUSE_REQUEST_TYPE"] = requestKind.name
    // A NUL would cut a name down to that of another agent.
    variables["POSTHOUSE_CALLER"] = Printable.text(call.caller.name)
    variables["POSTHOUSE_CALLER_TENANT"] = Printable.text(call.caller.tenant)
    variables["POSTHOUSE_CALLER_VERIFIED"] = "\(call.caller.isVerified)"
    variables["POSTHOUSE_CALLER_USER"] = call.caller.user
    variables["TRACEPARENT"] = call.trace.traceparent.isEmpty ? nil : call.trace.traceparent
    variables["TRACESTATE"] = call.trace.tracestate.isEmpty ? nil : call.trace.tracestate
    variables["BAGGAGE"] = call.trace.baggage.isEmpty ? nil : call.trace.baggage
    do {
      return try RunningCommand(program, environment: variables)
    } catch {
      throw HandlerError(error.description, type: Self.temporaryFailure)
    }
  }
}
