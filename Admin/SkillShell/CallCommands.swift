internal import AgentKit
internal import Base
internal import BaseCrypto
internal import Control
internal import Settings

/// The arguments that `skill call` and `skill submit` share.
struct CallRequest: Sendable {
  static let arguments = [CommandArgument("SKILL"), CommandArgument("REQUEST", required: false)]
  static let options = [
    CommandOption("--json", "The request is JSON. Default: text if it is UTF-8, otherwise bytes."),
    CommandOption("--bytes", "The request is bytes."),
    CommandOption("--key", value: "KEY", "The idempotency key: calls with one key are one call."),
    CommandOption("--strict-key", "Fail if the key was used for another request."),
    CommandOption("--delay", value: "DURATION", "The time before the call may run."),
    CommandOption("--affinity", value: "TEXT", "Calls with this text go to the same worker."),
    CommandOption("--group", value: "TEXT", "Calls with this text run one at a time, in order."),
    CommandOption("--attempts", value: "N", "Allow fewer attempts than the skill does."), .user,
  ]

  let skill: String
  let options: CallOptions
  let payload: Payload

  init(_ call: Call, defaultTimeout: Duration) throws(Fault) {
    let parsed = call.parsed
    // An unset shell variable must not give unrelated calls one key.
    if parsed.value("--key") == "" { throw Fault(.usage, "--key is empty") }
    if parsed.has("--json"), parsed.has("--bytes") {
      throw Fault(.usage, "a request is --json or --bytes, not both")
    }
    skill = call.word(0)
    let attempts = try call.number("--attempts", in: 1...Int(Limits.queueAttempts.upperBound))
    options = CallOptions(
      timeout: try call.duration("--timeout") ?? defaultTimeout,
      idempotencyKey: parsed.value("--key"),
      trace: TraceContext(
        traceparent: call.environment["TRACEPARENT"] ?? "",
        tracestate: call.environment["TRACESTATE"] ?? "",
        baggage: call.environment["BAGGAGE"] ?? ""),
      wait: try call.duration("--wait"),
      delay: try call.duration("--delay", allowsZero: true) ?? .zero,
      affinity: parsed.value("--affinity"), group: parsed.value("--group"),
      strictKey: parsed.has("--strict-key"), attempts: attempts.map { Int($0) },
      user: try call.user(), isPerUser: true)
    let kind: Payload.Kind? = parsed.has("--json") ? .json : parsed.has("--bytes") ? .bytes : nil
    let argument: String? = parsed.argument(1)
    if let files = try FileOptions.payload(call, argument: argument) {
      payload = files
    } else {
      payload = try Payload(call.input(argument, named: "request"), as: kind, source: "the request")
    }
  }
}

enum CallCommand: AgentCommand {
  static let form = CommandForm(
    "skill call",
    """
    Call a skill and print the result. The request is REQUEST or standard input.

    The request and the result can each have 1 GiB, and are held in memory unless
    the result is streamed. The variables TRACEPARENT, TRACESTATE and BAGGAGE reach
    the handler.

    A pipe or a file gets the exact bytes of the result, and a line break after each
    JSON value. A terminal gets only UTF-8, with visible control characters. With -o
    json, the result is an object with `type` (text, json or bytes) and `value`
    (bytes in Base64), and each line of standard error is an object, with `call_id`
    and a handler's `type` and `data`.

    A question is asked at the terminal while the deadline runs, and Ctrl-D exits
    with 4. Without a terminal, in the background or with -o json, a question fails
    the call. A stop signal, or a closed pipe under --stream, cancels a call without
    a key.

    The command has its state in memory, so it pins no skill's key for the next
    command. To verify another tenant's skills, use `posthouse policy trust`.
    """,
    arguments: CallRequest.arguments,
    options: CallRequest.options + FileOptions.options + [
      FileSaver.option, QuestionPrompt.option,
      CommandOption("--stream", "Print the parts of the result as they come."),
      CommandOption("--timeout", value: "DURATION", "The call's deadline. Default: 60s."),
      CommandOption("--wait", value: "DURATION", "Stop waiting sooner; a call with a key goes on."),
    ] + AgentSource.options,
    examples: [
      "posthouse skill call shout hello", "posthouse skill call acme/order --json < order.json",
      "posthouse skill call thumbnail < photo.jpg > small.jpg",
    ])

  static func perform(_ call: Call) throws {
    let request = try CallRequest(call, defaultTimeout: CallOptions().timeout)
    var printer = ResultPrinter(call.renderer, saver: try FileSaver(call))
    let prompt: QuestionHandler? = QuestionPrompt.handler(call, key: request.options.idempotencyKey)
    try AgentSession.run(call) { session in
      if call.parsed.has("--stream") {
        let stream = try session.wait {
          try await $0.stream(request.skill, request.payload, request.options, onQuestion: prompt)
        }
        try printer.print(stream, in: session)
      } else {
        let result = try session.wait {
          try await $0.callParts(
            request.skill, request.payload, request.options, onQuestion: prompt)
        }
        try printer.print(result)
      }
    }
  }
}

enum SubmitCommand: AgentCommand {
  static let form = CommandForm(
    "skill submit",
    """
    Start a background call and print its key. The call is stored, and continues
    without this command.

    If the command times out or is interrupted, the call may be stored. Submit it
    again with the key that standard error shows, and there is only one call.
    """,
    arguments: CallRequest.arguments,
    options: CallRequest.options + FileOptions.options + [
      CommandOption("--no-questions", "Nobody will answer: a question fails the call at once."),
      CommandOption("--timeout", value: "DURATION", "The call's deadline. Default: 1h."),
      CommandOption("--wait", value: "DURATION", "Longest wait for the relay. Default: 60s."),
    ] + AgentSource.options,
    examples: ["posthouse skill submit render --key job-7 < scene.txt"])

  static func perform(_ call: Call) throws {
    let request = try CallRequest(call, defaultTimeout: .seconds(3_600))
    let options = request.options
    let questions: Bool = !call.parsed.has("--no-questions")
    let key = options.idempotencyKey ?? Text.hex(Random.bytes(16))
    try AgentSession.run(call) { session in
      session.handleSignals { number in
        session.log.write(.warning, "the call may be stored: submit it again with --key \(key)")
        session.interrupt(by: number)
      }
      let job = try session.wait {
        try await $0.submit(
          request.skill, request.payload, key: key, timeout: options.timeout,
          wait: options.wait ?? .seconds(60), delay: options.delay, affinity: options.affinity,
          group: options.group, strictKey: options.strictKey, trace: options.trace,
          attempts: options.attempts, questions: questions, user: options.user)
      }
      call.renderer.show(job.view())
      if options.idempotencyKey == nil, call.renderer.flush() == .readerGone {
        session.log.write(.warning, "the call is stored with the key \(job.key)")
      } else if case .lost(let why) = call.renderer.flush() {
        throw Fault(
          .outputLost, "the call is stored, but its key \(job.key) could not be written: \(why)")
      }
    }
  }
}
