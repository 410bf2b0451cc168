internal import Activity
internal import AdminMessages
internal import Base

/// Tells the user how far a long change of a queue is, and what holds if it is interrupted. On stderr.
struct ChangeProgress {
  /// Off a terminal, one of so many answers gets a line. An answer takes about a second.
  private static let answersOfLine: Int = 10

  private let call: Call
  private let request: AdminChangeQueueRequest
  private var answers: Int = 0

  init(of request: AdminChangeQueueRequest, for call: Call) {
    self.call = call
    self.request = request
  }

  private var showCommand: String { call.again("posthouse queue show \(request.name)") }

  mutating func show(_ running: [AdminRunningChange]) {
    let renderer: Renderer = call.renderer
    let text: String = running.map(\.summary).joined(separator: "; ")
    // Programs read the errors of `-o json` from stderr.
    guard renderer.terminal.isErrorTerminal || !renderer.isJson else { return }
    if answers == 0, !request.dryRun {
      renderer.note(
        "The node finishes this change even if you interrupt the command. To watch it: \(showCommand)"
      )
    }
    if renderer.terminal.isErrorTerminal {
      renderer.progress(text)
    } else if answers.isMultiple(of: Self.answersOfLine) {
      renderer.note(text)
    }
    answers += 1
  }

  /// Explains a failure that may have come after a part of the change.
  func interruption(by fault: Fault) -> Fault {
    if request.dryRun { return Fault(fault.code, "\(fault); the dry run has changed nothing") }
    return Fault(
      fault.code,
      "\(fault); the change may be partly done, and that part stays. "
        + "Unless `\(showCommand)` lists it as in progress, run this command again for the rest")
  }
}
