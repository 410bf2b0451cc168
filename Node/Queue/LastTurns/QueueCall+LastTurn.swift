import Base
import ChannelMessages
import Codec

// A saved state can ask for a *last turn*: one more lease after the call's end, in which a worker cancels the call's children and
// runs the skill's hook. The turn is a job of the skill's own tenant, with its own id, deadline and attempts. So the call itself
// can be deleted, retried or replaced meanwhile. The turn's request is a copy of the call's state, and of the first piece of the
// call's request, without which the state does not open.

extension QueueCall {
  var isLastTurn: Bool { !turn.isEmpty }
  /// nil: the row is no last turn.
  var lastTurnTerms: QueueLastTurn? {
    get { isLastTurn ? (try? QueueLastTurn(decoding: turn)) ?? QueueLastTurn() : nil }
    set { turn = newValue?.encoded() ?? [] }
  }

  /// Such a turn cannot be retried, as the erased call must not stay in its request.
  var isErasedTurn: Bool { lastTurnTerms?.isErased == true }

  /// Names the time from a submission, or an operator's retry, to the call's end. A last turn has the life of its call.
  var life: UInt64 { isLastTurn ? submission : (submission ^ splitMix(UInt64(revivals))) | 1 }

  /// The id of the latest last turn that a call with this id has had; empty: there was none.
  var lastTurnID: [UInt8] { lastTurn == 0 ? [] : Array(id.prefix(8)) + bigEndianBytes(lastTurn) }

  /// A worker without last turns would run the handler of one, take a child's answer for the handler's, or save a state without
  /// the children.
  var needsLastTurns: Bool { isLastTurn || questionLapses || requiresLastTurn }
}

extension CallTable {
  /// Needs no read, as a page's line tells whether its calls are open.
  func hasOpenLastTurn(_ row: borrowing QueueCall) -> Bool {
    guard row.lastTurn != 0 else { return false }
    return calls[row.lastTurnID]?.row.state.isOpen
      ?? pages.candidates(id: row.lastTurnID).contains { $0.page.line.isWaiting }
  }

  /// Whether the call's last turn is open, or can be retried.
  func storesLastTurn(of row: borrowing QueueCall) -> Bool {
    guard row.lastTurn != 0 else { return false }
    return calls[row.lastTurnID]?.row.keepsInput
      ?? pages.candidates(id: row.lastTurnID).contains { $0.page.line.kind != .finished }
  }
}
