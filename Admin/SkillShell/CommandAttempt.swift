internal import AgentKit
internal import Base
internal import ShellProcess

/// Carries one call's request to its running command, and the command's output to the caller.
struct CommandAttempt {
  private let command: RunningCommand
  private let call: SkillCall
  private let handler: CommandHandler
  private let log: ShellLog
  /// Parts of the request that were read before the start, until the command has them.
  private var readAhead: ArraySlice<Payload>
  /// The output goes to `parts` if it is streamed, and otherwise to `whole`.
  private var whole: [UInt8] = []
  private var parts: PartSplitter
  private var errorLines = PartSplitter(limit: ShellLimits.errorLineBytes, splitsLines: true)
  private var lastErrorLine: String?

  init(
    _ command: RunningCommand, for call: SkillCall, input: [Payload], handler: CommandHandler,
    log: ShellLog
  ) {
    self.command = command
    self.call = call
    self.handler = handler
    self.log = log
    readAhead = input[...]
    // A line of JSON cannot be split. With four spare bytes, one that was cut exceeds the maximum.
    parts = PartSplitter(
      limit: handler.resultKind == .json ? handler.maximumBytes + 4 : ShellLimits.partBytes,
      splitsLines: handler.resultKind != .bytes)
  }

  /// Returns the result, or nil after a stream. It neither returns nor throws while the command runs.
  mutating func run() async throws -> Payload? {
    var failure: (any Error)?
    while true {
      let event = await command.next()
      do {
        try await receive(event)
      } catch {
        failure = failure ?? error
        command.terminate()
      }
      guard case .ended(let exit, _) = event else { continue }
      if let failure { throw failure }
      // A command may exit with 0 on SIGTERM.
      try Task.checkCancellation()
      guard exit == .status(0) else { throw error(for: exit) }
      guard handler.streams else { return try payload(whole) }
      parts.end()
      try await sendParts()
      return nil
    }
  }

  private mutating func receive(_ event: RunningCommand.Event) async throws {
    switch event {
    case .needsInput:
      var input = readAhead.popFirst()
      if input == nil, handler.streams { input = try await call.nextInput() }
      command.supply(input?.piped)
    case .output(let bytes) where handler.streams:
      parts.add(bytes)
      try await sendParts()
    case .output(let bytes):
      try checkSize(whole.count + bytes.count)
      whole += bytes
    case .errors(let bytes):
      errorLines.add(bytes)
      logErrors()
    case .ended(_, let leftOutputOpen):
      errorLines.end()
      logErrors()
      if leftOutputOpen {
        log.write(
          .warning, "the command has exited without waiting for a process that shares its output",
          call: call.id)
      }
    }
  }

  private mutating func sendParts() async throws {
    while let part = parts.next() {
      if handler.resultKind == .json {
        try checkSize(part.count)
        if part.allSatisfy(\.isBlank) { continue }
      }
      try await call.yield(payload(part))
    }
  }

  private func payload(_ output: [UInt8]) throws(Fault) -> Payload {
    try Payload(output, as: handler.resultKind, source: "the command's output")
  }

  private func checkSize(_ count: Int) throws(Fault) {
    guard count > handler.maximumBytes else { return }
    throw Fault(
      .tooLarge,
      "the command's output exceeds the worker's --max-size of \(handler.maximumBytes) bytes")
  }

  private mutating func logErrors() {
    while var line = errorLines.next() {
      while line.last?.isBlank == true { line.removeLast() }
      if line.isEmpty { continue }
      let text = String(decoding: line, as: UTF8.self)
      lastErrorLine = text
      log.write(.info, text, call: call.id)
    }
  }

  private func error(for exit: CommandExit) -> HandlerError {
    let (text, json) =
      switch exit {
      case .status(let status):
        ("the command exited with status \(status)", #"{"status":\#(status)}"#)
      case .signal(let signal):
        ("the command was killed by signal \(signal)", #"{"signal":\#(signal)}"#)
      }
    return HandlerError(
      text + (lastErrorLine.map { ": " + $0 } ?? ""),
      type: exit.isTemporary ? CommandHandler.temporaryFailure : CommandHandler.failure, json: json)
  }
}
