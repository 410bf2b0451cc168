import Base
import ChannelMessages

// The sizes of a call, and its form in pages and checkpoints.
extension Call {
  /// The memory of a call with its entries in the queue's tables, and that of a piece's place.
  static let baseBytes = 1_280
  private static let pieceBytes = 40
  /// A call with more pieces stays in memory, as their places would not fit into one entry.
  private static let mostPagedPieces = 32_768

  var isResident: Bool { residentIndex != nil }
  private var pieceCount: Int { input.count + output.count + (states?.count ?? 0) }

  var memoryBytes: Int {
    Self.baseBytes + pieceCount * Self.pieceBytes + row.progress.count + row.reason.utf8.count
      + row.receipts.count * MemoryLayout<QueueReceipt>.stride + row.label.count
      + row.answerLabel.count + row.turn.count
  }

  /// The call's memory in multiples of a small call's.
  var weight: Int { memoryBytes / Self.baseBytes }

  /// Whether no client and no lease is tied to the call.
  var mayLeaveMemory: Bool {
    guard cursors.isEmpty, pins == 0, isResident, pieceCount <= Self.mostPagedPieces else {
      return false
    }
    if row.state == .waiting { return row.keyed || row.caller == 0 }
    return row.state == .done || row.state.isAborted
  }

  var stored: QueueStoredCall {
    QueueStoredCall(
      row: row, place: entry.numbers, inputs: input.numbers, outputs: output.numbers,
      inputCost: UInt64(input.cost), outputCost: UInt64(output.cost), arrival: arrival,
      region: region ?? "", refusedBy: refusedBy, saved: states?.saved.numbers ?? [],
      draft: states?.draft.numbers ?? [], savedCost: UInt64(states?.saved.cost ?? 0),
      draftCost: UInt64(states?.draft.cost ?? 0), finishedTags: finishedTags)
  }

  /// Returns nil if the message is malformed.
  convenience init?(_ stored: QueueStoredCall, number: Int) {
    guard let row = stored.row, row.isPossible, row.isWithinBounds,
      let place = LogPlace(stored.place)
    else {
      return nil
    }
    self.init(number: number)
    self.row = row
    entry = place
    input.cost = LogPlace.size(stored.inputCost)
    output.cost = LogPlace.size(stored.outputCost)
    arrival = stored.arrival
    region = stored.region.isEmpty ? nil : stored.region
    refusedBy = stored.refusedBy
    finishedTags = stored.finishedTags
    guard addPieces(of: stored) else { return nil }
    if stored.saved.isEmpty, stored.draft.isEmpty { return }
    self[.saved].cost = LogPlace.size(stored.savedCost)
    self[.draft].cost = LogPlace.size(stored.draftCost)
    guard self[.saved].append(numbers: stored.saved), self[.draft].append(numbers: stored.draft)
    else { return nil }
  }

  /// Returns false if the message is malformed.
  func addPieces(of stored: QueueStoredCall) -> Bool {
    input.append(numbers: stored.inputs) && output.append(numbers: stored.outputs)
  }
}

extension QueueStoredCall {
  func liesWithin(_ sequences: Range<UInt64>) -> Bool {
    func check(_ numbers: [UInt64]) -> Bool {
      stride(from: 0, to: numbers.count, by: LogPlace.numberCount).allSatisfy {
        sequences.contains(numbers[$0])
      }
    }
    return check(place) && check(inputs) && check(outputs) && check(saved) && check(draft)
  }
}

extension QueueCall {
  /// Whether arithmetic on the row's numbers is safe from overflow. Its times fit into nanoseconds.
  fileprivate var isWithinBounds: Bool {
    let times =
      createdUnixMs.magnitude | untilUnixMs.magnitude | notBeforeUnixMs.magnitude
      | failedUnixMs.magnitude | timeoutMs.magnitude
    return times < 1 << 43 && place < 1 << 62 && inputs | outputs | losses < 1 << 31
      && starts >= attempts && receipts.allSatisfy { $0.untilUnixMs.magnitude < 1 << 43 }
  }
}
