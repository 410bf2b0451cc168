internal import TaskMessages

/// The events of a task for one caller: first the task as it stands, then what happens, until it ends or the agent asks for
/// something. Lives on the loop.
final class A2AStream {
  let subject: A2ASubject
  private let desk: A2ADesk
  /// The events that stand before those of the task's line.
  private var first: ArraySlice<A2AEvent>
  /// Its number among the desk's listeners.
  var reader: UInt64 = 0
  /// There may be more to read.
  var onNews: (() -> Void)?
  /// The last event has come.
  private(set) var isOver = false
  /// Why it ended too soon.
  private(set) var fault: A2AFault?

  init(_ desk: A2ADesk, _ subject: A2ASubject, _ first: [A2AEvent]) {
    self.desk = desk
    self.subject = subject
    self.first = first[...]
  }

  /// The next event; nil: there is none yet, or none any more.
  func next() -> A2AEvent? {
    if isOver { return nil }
    guard desk.isFollowed(by: self) else {
      isOver = true
      fault = A2AFault(.busy, "the events were read too slowly; GetTask tells how the task stands")
      return nil
    }
    guard let event = first.popFirst() ?? desk.next(for: self) else { return nil }
    if case .status(let status, _, _) = event, !status.isBusy { close() }
    return event
  }

  func close() {
    if isOver { return }
    isOver = true
    onNews = nil
    desk.close(self)
  }
}
