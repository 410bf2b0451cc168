import CallRules
import ChannelMessages

// An entry is expendable if a caller makes up for its loss, by submitting the call again. Such an entry need not wait for the
// disk. A sync covers all earlier entries, so a call is durable as a whole from its first entry that is not expendable.
extension QueueEngine {
  /// Judges an entry before it is applied.
  func isExpendable(_ entry: borrowing QueueEntry) -> Bool {
    // A lane that has lost any entry gives up all its calls (`Fences`), the durable ones too.
    guard !isLane, let row = entry.call else { return false }
    guard row.state == .gone else { return row.canBeSubmittedAgain(under: table.config) }
    // The removal of an open call is its cancellation.
    guard let last = table.calls[row.id]?.row, last.state == .done else { return false }
    return last.canBeSubmittedAgain(under: table.config)
  }
}

extension QueueCall {
  /// Whether a caller that finds the call lost submits it again, and loses nothing by that. `CallerEngine` has the caller's side.
  fileprivate func canBeSubmittedAgain(under config: QueueConfig) -> Bool {
    // No caller waits for a dead letter that an operator has retried.
    guard !keyed, caller != 0 else { return false }
    guard inputs == 1, place == 0, saves == 0, draftPieces == 0 else { return false }
    switch state {
    case .waiting, .leased: return !attempt(under: config).isSpent
    case .done: return !latestAttempt(under: config).isSpent
    default: return false
    }
  }
}
