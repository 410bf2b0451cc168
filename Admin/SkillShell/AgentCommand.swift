internal import AgentKit
internal import Base
package import Control
internal import Json
internal import Settings
internal import ShellProcess

extension ClientCommands {
  /// `posthouse skill`.
  package static let skill = ClientCommands(
    "Finds, calls and serves skills, with an agent's credential.",
    [
      SearchCommand.self, ShowCommand.self, CallCommand.self, SubmitCommand.self,
      JobsCommand.self, StatusCommand.self, QuestionCommand.self, AnswerCommand.self,
      ResultCommand.self, CancelCommand.self, EraseCommand.self, ServeCommand.self,
    ], skills: SearchCommand.complete, tenantLink: AgentLink.self, runTrial: TrialAgent.run)
}

/// A command that may fail with an `AgentError` as well as with a `Fault`.
protocol AgentCommand: Command {
  static func perform(_ call: Call) throws
}

extension AgentCommand {
  static func run(_ call: Call) throws(Fault) {
    guard OwnProcess.hasTextArguments else {
      throw Fault(.usage, "an argument is not UTF-8: pass other bytes on standard input")
    }
    try call.reportingAgentErrors { try perform(call) }
  }
}

extension ShownError {
  init(_ error: AgentError, remedy: String? = nil) {
    var details: [JsonMember] = []
    if let thrown = error.handlerError {
      let data = thrown.json.flatMap { try? JsonValue(document: Array($0.utf8)) }
      details = [("type", .string(thrown.type)), ("data", data ?? .null)]
    }
    if let time = error.retryAfter {
      details.append(("retry_after_ms", .integer(Int64(time / .milliseconds(1)))))
    }
    var advice = [
      "invalid_request":
        "`posthouse skill show` prints the schema. --json and --bytes set the form of a request.",
      "unverified_caller":
        "Call with a credential whose root the worker trusts, or serve with --allow-unverified.",
      "forbidden": "`posthouse skill search` lists the skills that this credential may call.",
    ]
    if error.handlerError?.type == "Unanswerable" {
      advice[error.code] =
        "Call at a terminal, or use `posthouse skill submit` and then `posthouse skill answer`."
    }
    self.init(
      code: error.code, message: error.text,
      remedy: remedy ?? advice[error.code] ?? (error.remedy.isEmpty ? nil : error.remedy),
      details: details)
    callID = error.callID
  }
}

extension Call {
  func reportingAgentErrors(of work: () throws -> Void) throws(Fault) {
    do {
      try work()
    } catch let error as AgentError {
      fail(ShownError(error))
    } catch {
      throw error as? Fault ?? Fault(.internal, "\(error)")
    }
  }

  /// Returns the argument's bytes, or standard input if the argument is missing or `-`.
  func input(_ argument: String?, named name: String) throws(Fault) -> [UInt8] {
    if let argument, argument != "-" { return Array(argument.utf8) }
    if argument == nil, renderer.terminal.isInputTerminal {
      throw Fault(
        .usage, "the \(name) is missing: pass it as an argument, pipe it in, or pass - to type it")
    }
    return try OwnProcess.readInput(limit: Limits.queueCallBytes)
  }

  func duration(_ option: String, allowsZero: Bool = false) throws(Fault) -> Duration? {
    try interval(option, allowsZero: allowsZero).map { .nanoseconds($0.nanoseconds) }
  }

  func user() throws(Fault) -> String? {
    // An unset shell variable must not stand for the agent itself, or for all its users.
    if parsed.value("--user") == "" { throw Fault(.usage, "--user is empty") }
    return parsed.value("--user")
  }

  /// The handle that `jobArguments` and `--user` name.
  func job(of agent: Agent) throws(Fault) -> CallHandle {
    agent.handle(word(0), key: word(1), user: try user())
  }

  /// `--timeout`, 30 s by default.
  func answerTimeout() throws(Fault) -> Duration { .nanoseconds(try timeout().nanoseconds) }
}

extension CommandOption {
  static let user: CommandOption = CommandOption(
    "--user", value: "NAME", "Act for this user, who has keys and groups of its own.")
  static let answerTimeout = CommandOption(
    "--timeout", value: "DURATION", "Longest wait for an answer. Default: 30s.")
}
