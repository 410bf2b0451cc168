internal import AgentKit
internal import Control
internal import Json
internal import Settings
internal import ShellProcess

/// Puts a call's questions to the person at the terminal. Standard output gets only the result.
struct QuestionPrompt: Sendable {
  static let option: CommandOption = CommandOption(
    "--no-prompt", "Do not ask the skill's questions at the terminal.")

  private let keyboard: Keyboard
  private let terminal: any Terminal
  /// The call goes on without this command if it has a hint.
  private let hint: AnswerHint?

  /// Returns nil if nobody can be asked.
  static func handler(_ call: Call, key: String?) -> QuestionHandler? {
    let terminal: any Terminal = call.renderer.terminal
    guard !call.parsed.has(option.name), !call.renderer.isJson, terminal.isErrorTerminal,
      let keyboard = Keyboard()
    else { return nil }
    let prompt: QuestionPrompt = QuestionPrompt(
      keyboard: keyboard, terminal: terminal, hint: key.map { AnswerHint(call, key: $0) })
    return { try await prompt.ask($0) }
  }

  /// Returns a handler that says how to answer, and waits until another process has done so.
  static func announcer(_ hint: AnswerHint, log: ShellLog) -> QuestionHandler {
    { question in
      if !log.isJson { log.terminal.write(error: lines(of: question)) }
      log.write(.info, hint.text(for: question), details: [("question", question.record)])
      while true { try await Task.sleep(for: .seconds(3_600)) }
    }
  }

  /// A question's further lines are marked, so that none of them looks like this program's own.
  static func lines(of question: Question) -> String {
    question.facts.map {
      "\($0.label): \(Printable.lines($0.text).replacing("\n", with: "\n  | "))\n"
    }
    .joined()
  }

  private func ask(_ question: Question) async throws -> JSONText {
    // A line that was typed before the question was shown must not approve it.
    keyboard.discardInput()
    terminal.write(error: "\n" + Self.lines(of: question))
    while true {
      let line: [UInt8] = try await readLine(for: question)
      if line.allSatisfy(\.isBlank) { continue }
      guard line.count < Keyboard.lineBytes, let text = String(validating: line, as: UTF8.self)
      else {
        terminal.write(error: "A typed answer is UTF-8 of less than \(Keyboard.lineBytes) bytes.\n")
        continue
      }
      do {
        return try question.answer(typed: text)
      } catch let error as AgentError {
        terminal.write(error: Printable.text(error.text) + "\n")
      }
    }
  }

  private func readLine(for question: Question) async throws -> [UInt8] {
    terminal.write(error: "Answer: ")
    do {
      if let line = try await keyboard.readLine() { return line }
    } catch {
      // Half an answer would otherwise reach the shell.
      keyboard.discardInput()
      terminal.write(error: "\nThis command no longer waits for an answer.\n")
      throw error
    }
    terminal.write(error: "\n")
    throw AgentError(
      .runtime, "not_confirmed", "the question was not answered",
      remedy: hint?.text(for: question) ?? "The call is cancelled."
    ).ofCall(question.callID)
  }
}
