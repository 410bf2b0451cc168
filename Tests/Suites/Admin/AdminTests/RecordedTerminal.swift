import Control
import Report

/// Keeps what is written, and answers with lines prepared.
final class RecordedTerminal: Terminal {
  private struct State {
    var output = ""
    var error = ""
    var input: [String] = []
  }
  private let state: Lock<State>
  let isOutputTerminal: Bool
  let isErrorTerminal: Bool
  let isInputTerminal: Bool
  /// The failure that output meets in place of being kept.
  private let failure: OutputFailure?
  private let takesErrors: Bool

  init(
    terminal: Bool = false, input: [String] = [], failure: OutputFailure? = nil,
    takesErrors: Bool = true
  ) {
    self.failure = failure
    self.takesErrors = takesErrors
    isOutputTerminal = terminal
    isErrorTerminal = terminal
    isInputTerminal = terminal
    state = Lock(State(input: input))
  }
  var output: String { state.withLock { $0.output } }
  var error: String { state.withLock { $0.error } }
  func write(output: String) -> Bool { put(output: output) == nil }
  func put(output: String) -> OutputFailure? {
    if failure == nil { state.withLock { $0.output += output } }
    return failure
  }
  func put(error: String) -> Bool {
    if takesErrors { write(error: error) }
    return takesErrors
  }
  func write(error: String) { state.withLock { $0.error += error } }
  func readLine() -> String? {
    state.withLock { $0.input.isEmpty ? nil : $0.input.removeFirst() }
  }
}
