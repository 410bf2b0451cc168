internal import AgentKit
internal import Base
internal import Control
internal import Json
internal import Settings

enum QuestionCommand: AgentCommand {
  static let form: CommandForm = CommandForm(
    "skill question",
    """
    Wait until a call asks a question, and show it. If the call has ended, exit with
    6.

    With -o json, the member `question` has its `id`, `value` and `schema`.
    """,
    arguments: jobArguments,
    options: [
      .user, FileSaver.option,
      CommandOption(
        "--timeout", value: "DURATION", "Longest wait; the call goes on. Default: until it ends."),
    ] + AgentSource.options,
    examples: ["posthouse skill question refund order-17"])

  static func perform(_ call: Call) throws {
    let timeout: Duration? = try call.duration("--timeout")
    let saver: FileSaver? = try FileSaver(call)
    try AgentSession.run(call) { session in
      let job: CallHandle = try call.job(of: session.agent)
      guard let asked = try session.wait({ _ in try await job.question(wait: timeout) }) else {
        throw AgentError(
          .runtime, "question_closed", "the call has ended, so it has no question",
          remedy: "`posthouse skill result` prints its result or its error.")
      }
      let saved: Payload? = try saver?.save(filesOf: Payload(Array(asked.json.utf8), kind: .json))
      let question: Question = Question(
        id: asked.id, callID: asked.callID, json: saved?.text ?? asked.json, schema: asked.schema)
      call.renderer.show(
        job.view(
          question.fields, [("question", question.record)], name: question.id,
          note: AnswerHint(call, key: job.key).text(for: question)))
    }
  }
}

enum AnswerCommand: AgentCommand {
  static let form: CommandForm = CommandForm(
    "skill answer",
    """
    Answer a call's question. The answer is ANSWER or standard input.

    An answer that does not fit exits with 2, and the question stays open. If the
    question is no longer open, the command exits with 6.
    """,
    arguments: jobArguments + [
      CommandArgument("QUESTION_ID"), CommandArgument("ANSWER", required: false),
    ],
    options: [
      CommandOption("--json", "The answer is JSON. Default: JSON, yes or no, or text, as it fits."),
      CommandOption("--text", "The answer is text."),
    ] + FileOptions.options + [.user, .answerTimeout] + AgentSource.options,
    examples: [#"posthouse skill answer refund order-17 "$question" yes"#])

  static func perform(_ call: Call) throws {
    let timeout: Duration = try call.answerTimeout()
    let id: String = call.word(2)
    let given: Payload = try payload(call)
    try AgentSession.run(call) { session in
      let job: CallHandle = try call.job(of: session.agent)
      let status: CallStatus = try session.wait { _ in try await job.status(wait: timeout) }
      guard status.state != .unknown else { throw job.missing }
      guard let question = status.question, question.id == id else {
        let cause: String =
          status.question == nil ? "its state is \(status.stateName)" : "it asks another one"
        throw AgentError(
          .runtime, "question_closed", "the call has no open question \"\(id)\": \(cause)",
          remedy: "`posthouse skill status` shows the open question, if any, with its id."
        ).ofCall(status.id)
      }
      do {
        let answer: JSONText =
          try given.kind == .json ? JSONText(given.text) : question.answer(typed: given.text)
        try session.wait { _ in try await job.answer(question, with: answer, wait: timeout) }
      } catch let error as AgentError where error.code == "invalid_request" {
        let remedy: String = "The question is still open: `posthouse skill status` shows it."
        return call.fail(ShownError(error.ofCall(question.callID), remedy: remedy))
      }
      call.renderer.show(
        job.view(
          [Field("Answered", id)], [("question_id", .string(id)), ("answered", .bool(true))]))
    }
  }

  /// Returns JSON, or text whose reading depends on the question.
  private static func payload(_ call: Call) throws(Fault) -> Payload {
    let argument: String? = call.parsed.argument(3)
    if call.parsed.has("--json"), call.parsed.has("--text") {
      throw Fault(.usage, "an answer is --json or --text, not both")
    }
    if let files = try FileOptions.payload(call, argument: argument) { return files }
    var data: [UInt8] = try call.input(argument, named: "answer")
    if call.parsed.has("--json") { return try Payload(data, as: .json, source: "the answer") }
    if call.parsed.has("--text") {
      let text: String = try Payload(data, as: .text, source: "the answer").text
      return Payload(JsonValue.string(text).bytes, kind: .json)
    }
    while data.last?.isBlank == true { data.removeLast() }
    // An unset shell variable must not use up the question.
    if data.isEmpty {
      throw Fault(
        .usage, "the answer after SKILL KEY QUESTION_ID is empty: --text sends empty text")
    }
    return try Payload(data, as: .text, source: "the answer")
  }
}
