internal import AgentKit
internal import Control
internal import Json
internal import Settings

let jobArguments: [CommandArgument] = [CommandArgument("SKILL"), CommandArgument("KEY")]

enum StatusCommand: AgentCommand {
  static let form = CommandForm(
    "skill status", "Show the state of the call with this key. A failed call is no error.",
    arguments: jobArguments,
    options: [.user, .answerTimeout] + AgentSource.options,
    examples: ["posthouse skill status render job-7"])

  static func perform(_ call: Call) throws {
    let timeout = try call.answerTimeout()
    try AgentSession.run(call) { session in
      let job = try call.job(of: session.agent)
      let status = try session.wait { _ in try await job.status(wait: timeout) }
      guard status.state != .unknown else { throw job.missing }
      let fields = [
        Field("State", status.stateName), Field("Attempt", "\(status.attempt)"),
        Field("Progress", status.progress?.text ?? "-"), Field("Error", Shown.orDash(status.code)),
        Field("Detail", Shown.orDash(status.detail)),
      ]
      let lastTurn: [Field] = status.lastTurn.map { [Field("Last turn", $0.rawValue)] } ?? []
      call.renderer.show(
        job.view(
          fields + lastTurn + (status.question?.fields ?? []), status.members,
          name: status.stateName,
          note: status.question.map(AnswerHint(call, key: job.key).text)))
    }
  }
}

enum ResultCommand: AgentCommand {
  static let form = CommandForm(
    "skill result",
    """
    Wait for a call and print its result. The output is as for `skill call`.

    If it cannot prompt for the answer to a question, the command prints how to
    answer, and goes on waiting.
    """,
    arguments: jobArguments,
    options: [
      .user, FileSaver.option, QuestionPrompt.option,
      CommandOption("--stream", "Print the parts of the result as they come."),
      CommandOption(
        "--timeout", value: "DURATION", "Longest wait; the call goes on. Default: until it ends."),
    ] + AgentSource.options,
    examples: ["posthouse skill result render job-7 > picture.png"])

  static func perform(_ call: Call) throws {
    let timeout = try call.duration("--timeout")
    var printer = ResultPrinter(call.renderer, saver: try FileSaver(call))
    try AgentSession.run(call) { session in
      let job = try call.job(of: session.agent)
      let prompt: QuestionHandler =
        QuestionPrompt.handler(call, key: job.key)
        ?? QuestionPrompt.announcer(AnswerHint(call, key: job.key), log: session.log)
      if call.parsed.has("--stream") {
        try printer.print(
          session.wait { _ in try await job.stream(wait: timeout, onQuestion: prompt) }, in: session
        )
      } else {
        try printer.print(
          session.wait { _ in try await job.resultParts(wait: timeout, onQuestion: prompt) })
      }
    }
  }
}

enum CancelCommand: AgentCommand {
  static let form = CommandForm(
    "skill cancel", "Cancel a call that has not finished.", arguments: jobArguments,
    options: [.user, .answerTimeout] + AgentSource.options,
    examples: ["posthouse skill cancel render job-7"])

  static func perform(_ call: Call) throws {
    let timeout = try call.answerTimeout()
    try AgentSession.run(call) { session in
      let job = try call.job(of: session.agent)
      guard try session.wait({ _ in try await job.cancel(wait: timeout) }) else {
        throw job.missing
      }
      // The call may have ended first. A node of 0.2.0 cancels calls, but reports no status.
      let status = try? session.wait { _ in try await job.status(wait: timeout) }
      let state = (status?.state ?? .unknown).rawValue
      call.renderer.show(
        job.view([Field("State", state)], [("state", .string(state))], name: state))
    }
  }
}

enum EraseCommand: AgentCommand {
  static let form: CommandForm = CommandForm(
    "skill erase", "Erase a call with its request and result; a running call is cancelled.",
    arguments: jobArguments, options: [.user, .answerTimeout] + AgentSource.options,
    examples: ["posthouse skill erase render job-7"])

  static func perform(_ call: Call) throws {
    let timeout: Duration = try call.answerTimeout()
    try AgentSession.run(call) { session in
      let job: CallHandle = try call.job(of: session.agent)
      let wasFound: Bool = try session.wait { _ in try await job.erase(wait: timeout) }
      let field: Field = Field("Erased", wasFound ? "yes" : "no: the call was not found")
      call.renderer.show(job.view([field], [("erased", .bool(wasFound))]))
    }
  }
}

extension CallStatus {
  var stateName: String { question == nil ? state.rawValue : "asking" }

  var members: [JsonMember] {
    [
      ("state", .string(stateName)), ("attempt", .count(attempt)),
      ("progress", (try? progress?.typedValue()) ?? .null), ("code", .string(code)),
      ("detail", .string(detail)), ("question", question?.record ?? .null),
      ("last_turn", lastTurn.map { .string($0.rawValue) } ?? .null),
    ]
  }
}

extension CallHandle {
  /// The skill and the key, followed by the given facts. `-o name` prints `name`, or else the key.
  func view(
    _ fields: [Field] = [], _ members: [JsonMember] = [], name: String? = nil, note: String? = nil
  ) -> View {
    .record(
      [Field("Skill", skill), Field("Key", key)] + fields, json(with: members), name: name ?? key,
      notes: note.map { [Note($0)] } ?? [])
  }

  func json(with members: [JsonMember]) -> JsonValue {
    let own: [JsonMember] = [("skill", .string(skill)), ("key", .string(key))]
    let ofUser: [JsonMember] = user.map { [("user", .string($0))] } ?? []
    let known: [JsonMember] = id.map { [("call_id", .string($0))] } ?? []
    return .object(own + ofUser + members + known)
  }

  var missing: AgentError {
    AgentError(
      .runtime, "not_found", "\(skill) has no call with the key \(key)",
      remedy:
        "Use the credential, the name and the --user that made the call. Results are stored for a day by default."
    )
  }
}
