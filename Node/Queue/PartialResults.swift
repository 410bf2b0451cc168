import Base
import ChannelMessages

// The pieces and the last progress report of a keyed call outlast the attempt that wrote them. A call without a key
// has no later reader.
//
// An owner of version 0.3.0 ignores these fields, and trims the pieces. A later owner therefore drops an incomplete partial
// result, and does not fail the call as `damaged`.

extension Limits {
  /// Bytes of the progress reports of ended attempts, which a queue holds in memory. Further ones end with their attempts.
  static let queueStoredProgressBytes = 16 << 20
}

extension QueueCall {
  /// The name of the call's output, which is usually its lease, and the number of its pieces. Both are 0 if no output is stored.
  var storedOutput: (lease: UInt64, count: UInt32) {
    if partialLease != 0 { return (partialLease, partialOutputs) }
    guard state == .leased || state == .done else { return (result, savedOutputs) }
    return (result == 0 ? lease : result, outputs)
  }

  /// While an attempt runs, readers wait for its pieces: those of an earlier attempt are about to be replaced.
  var withholdsOutput: Bool { state == .leased && partialLease != 0 }

  /// Leaves the pieces of an attempt that ends to its readers, until the next attempt sends one.
  mutating func keepUnsavedOutput(of leased: QueueCall) {
    guard outputs > savedOutputs else { return }
    partialLease = leased.storedOutput.lease
    partialOutputs = outputs
  }

  mutating func dropPartialResult() {
    partialLease = 0
    partialOutputs = 0
  }
}

extension CallTable {
  /// Adds what a call's running attempt has shown to the row with which that attempt ends.
  func preserveAttempt(of call: Call, in row: inout QueueCall) {
    guard call.row.state == .leased else { return }
    if row.state != .done { row.abandonUnsavedOutput() }
    guard row.keyed else { return }
    if row.state != .done { row.keepUnsavedOutput(of: call.row) }
    // A lease that no handler has seen is no attempt.
    guard row.starts == call.row.starts else { return }
    let fits = progressBytes + call.progress.count <= Limits.queueStoredProgressBytes
    row.progress = fits ? call.progress : []
  }
}

extension QueueEntry {
  /// An entry has at most one piece.
  var piece: QueuePiece? { input ?? output ?? partial ?? retained ?? saved ?? draft }

  /// Chooses the field by which version 0.3.0 sees only the pieces that it expects.
  init(_ piece: QueuePiece, _ side: Call.Side, of row: QueueCall) {
    self.init(call: row)
    switch side {
    case .input where row.retainsRequest: retained = piece
    case .input: input = piece
    case .output where row.partialLease == 0 && (row.state == .leased || row.state == .done):
      output = piece
    case .output: partial = piece
    case .saved: saved = piece
    case .draft: draft = piece
    }
  }
}
