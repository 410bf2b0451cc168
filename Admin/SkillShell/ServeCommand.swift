internal import AgentKit
internal import Base
internal import Control
internal import Json
internal import Settings
internal import ShellProcess

enum ServeCommand: AgentCommand {
  static let form = CommandForm(
    "skill serve",
    """
    Serve a command as a skill. COMMAND runs for each call: it reads the request,
    and its output is the result.

    The command runs in this directory, without a terminal and without the worker's
    secrets in its environment. It gets a file as that file's JSON object. Each line
    of its standard error is logged, and the last one goes to the caller of a failed
    command.

    The call is retried after the exit status 75, after death by SIGTERM or SIGKILL,
    and if the command cannot be started. After the last attempt, the error's type
    is TemporaryFailure. Any other failure has the type CommandFailed, with the
    `status` or the `signal` in its data.

    At a cancellation or a timeout, the command's process group gets SIGTERM, and
    SIGKILL within 2s. Its background processes are killed after its exit, and all
    of them die with the worker. A process that leaves the group, as by setsid or
    timeout, is not killed.

    A first stop signal drains the worker, and a second one stops the commands.
    Their calls go to other workers.
    """,
    arguments: [CommandArgument("NAME"), CommandArgument("-- COMMAND...")],
    options: [
      CommandOption("--description", value: "TEXT", "What the skill does, for the catalogue."),
      CommandOption(
        "--tag", value: "NAME=VALUE", "A tag to find it by; may be given again.", repeats: true),
      CommandOption(
        "--example", value: "TEXT", "An example request; may be given again.", repeats: true),
      CommandOption("--version", value: "TEXT", "The skill's version."),
      CommandOption(
        "--input-schema", value: "FILE", "A JSON Schema that requests must fit, within 64MiB."),
      CommandOption("--output-schema", value: "FILE", "A JSON Schema of results; not enforced."),
      CommandOption("--unlisted", "Leave the skill out of the catalogue."),
      CommandOption(
        "--caller", value: "TENANT", "Another tenant that may call, or *; may be given again.",
        repeats: true),
      CommandOption("--allow-unverified", "Accept callers that no trusted root verifies."),
      CommandOption(
        "--result", value: "text|json|bytes",
        "Default: json with an output schema, text if it is UTF-8, otherwise bytes."),
      CommandOption(
        "--stream", "Send each flushed line at once. For bulk data, --result bytes sends blocks."),
      CommandOption(
        "--max-size", value: "SIZE",
        "Of a request or a result that is not streamed, and of a line of JSON. Default: 64MiB."),
      CommandOption("--concurrency", value: "N", "Commands at a time: 1 to 128. Default: 16."),
      CommandOption(
        "--rate", value: "N", "Starts per second, over all workers. Default: no limit."),
      CommandOption(
        "--max-running", value: "N", "Calls at a time, over all workers. Default: no limit."),
      CommandOption(
        "--max-waiting", value: "N", "Refuse new calls while so many wait. Default: no limit."),
      CommandOption("--attempts", value: "N", "Attempts for one call. Default: 5."),
      CommandOption(
        "--attempt-timeout", value: "DURATION", "Stop a command after this time, and try again."),
      CommandOption(
        "--lease", value: "DURATION",
        "How long a silent worker keeps its calls. Default: 10s, or longer in several regions."),
      CommandOption(
        "--keep", value: "DURATION", "How long results with a key are stored. Default: 1d."),
      CommandOption(
        "--idle-life", value: "DURATION",
        "Delete the skill once it is unused for so long. Default: never."),
      CommandOption(
        "--grace", value: "DURATION",
        "The time that commands get after a stop signal. Default: 10s."),
    ] + AgentSource.options,
    examples: [
      #"posthouse skill serve shout --description "Turns text into capital letters" -- tr a-z A-Z"#,
      "posthouse skill serve order --input-schema order.json --result json -- ruby order.rb",
    ])

  static func perform(_ call: Call) throws {
    let skill = call.word(0)
    // The relay is not told --max-size: its `too_large` has another exit code than the worker's `call_failed`.
    let options = try options(call)
    let handler = try CommandHandler(call)
    try AgentSession.run(call) { session in
      if !OwnProcess.hideMemory() {
        session.log.write(.warning, "cannot hide this process's environment from its commands")
      }
      let tenant = try session.wait { skill.contains("/") ? nil : try await $0.tenant() }
      let name = tenant.map { "\($0)/\(skill)" } ?? skill
      let (fingerprints, announce) = AsyncStream.makeStream(of: String.self)
      let worker = Task {
        defer { announce.finish() }
        try await session.agent.serve(
          skill, options, onServing: { announce.yield($0) },
          handler: { try await handler.answer($0, log: session.log) })
      }
      drainOnSignal(worker, grace: options.grace, in: session)
      if let fingerprint = try session.wait({ _ in await fingerprints.first { _ in true } }) {
        call.renderer.show(
          .record(
            [Field("Skill", name), Field("Fingerprint", fingerprint)],
            .object([("name", .string(name)), ("fingerprint", .string(fingerprint))]), name: name,
            notes: [Note("Ready: the skill accepts calls.", .good)]))
      }
      try session.wait { _ in try await worker.value }
    }
  }

  /// The first signal drains the worker, the second stops its commands, and the third ends the process.
  private static func drainOnSignal(
    _ worker: Task<Void, any Error>, grace: Duration, in session: AgentSession
  ) {
    session.handleSignals { _ in
      session.handleSignals { _ in
        session.handleSignals { OwnProcess.die(of: $0) }
        worker.cancel()
      }
      Task {
        await session.agent.drain(grace: grace)
        // The drain does not find a worker that has yet to start.
        worker.cancel()
      }
      session.log.write(.info, "Stopping: running commands get \(grace), or until the next signal.")
    }
  }

  private static func options(_ call: Call) throws(Fault) -> ServeOptions {
    let parsed = call.parsed
    var options = ServeOptions()
    options.description = parsed.value("--description") ?? ""
    options.tags = try call.pairs("--tag")
    options.examples = parsed.values("--example")
    options.version = parsed.value("--version") ?? ""
    options.inputSchema = try schema("--input-schema", call)
    options.outputSchema = try schema("--output-schema", call)
    options.isListed = !parsed.has("--unlisted")
    options.callers = parsed.values("--caller")
    options.allowsUnverified = parsed.has("--allow-unverified")
    if let count = try call.number("--concurrency", in: 1...ShellLimits.concurrency) {
      options.concurrency = Int(count)
    }
    if let count = try call.number("--attempts", in: 1...Int(Limits.queueAttempts.upperBound)) {
      options.attempts = Int(count)
    }
    options.rate = try rate(call)
    options.maxRunning = try call.number("--max-running", in: 1...Int(UInt32.max)).map { Int($0) }
    options.maxWaiting = try call.number("--max-waiting", in: 1...Int(UInt32.max)).map { Int($0) }
    options.attemptTimeout = try call.duration("--attempt-timeout")
    if let lease = try call.duration("--lease") { options.lease = lease }
    options.keep = try call.duration("--keep", allowsZero: true) ?? options.keep
    options.idleLife = try call.duration("--idle-life")
    options.grace = try call.duration("--grace", allowsZero: true) ?? options.grace
    options.drainsOnSigterm = false
    options.logsHandlerErrors = false
    options.retry = RetryPolicy { ($0 as? HandlerError)?.type == CommandHandler.temporaryFailure }
    return options
  }

  private static func rate(_ call: Call) throws(Fault) -> Double? {
    guard let text = call.parsed.value("--rate") else { return nil }
    guard let rate = Double(text), Limits.queueRates.contains(rate) else {
      throw Fault(.usage, "--rate is 0.00001 to 100000 starts per second, not \"\(text)\"")
    }
    return rate
  }

  /// Returns the schema without its layout, so that replicas sign the same record however the file was saved.
  private static func schema(_ option: String, _ call: Call) throws(Fault) -> String? {
    guard let path = call.parsed.value(option) else { return nil }
    if path.hasPrefix("{") {
      throw Fault(.usage, "\(option) requires a file, or - for standard input")
    }
    let saved = try Payload(call.file(path), as: .json, source: path)
    return (try? saved.value().compact) ?? saved.text
  }
}
