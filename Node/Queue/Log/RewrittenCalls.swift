import Base

/// Calls whose older entries are being written to the log once more, piece by piece. They stay in memory meanwhile.
struct RewrittenCalls {
  /// `horizon`: the entries before this sequence are meant.
  private var calls = Fifo<(call: Call, horizon: UInt64)>()
  /// The pieces of the first call before these indexes are done, by side.
  private var next: SIMD4<Int> = .zero

  var isEmpty: Bool { calls.isEmpty }
  var count: Int { calls.count }
  var first: (call: Call, horizon: UInt64)? { calls.first }

  mutating func add(_ call: Call, before horizon: UInt64) {
    call.pins += 1
    calls.append((call, horizon))
  }

  mutating func removeFirst() {
    calls.pop()?.call.pins -= 1
    next = .zero
    if calls.isEmpty { calls = Fifo() }
  }

  /// The first call's next piece that has not been written again.
  mutating func nextPiece() -> (side: Call.Side, index: Int)? {
    guard let (call, horizon) = first else { return nil }
    func skipNewPieces(_ side: Call.Side, _ index: inout Int) -> Bool {
      while index < call[side].count, call.sequence(ofPiece: index, side) >= horizon { index += 1 }
      return index < call[side].count
    }
    // A draft can become the saved state between two slices.
    next[Call.Side.saved.rawValue] = 0
    for side in Call.Side.allCases where skipNewPieces(side, &next[side.rawValue]) {
      return (side, next[side.rawValue])
    }
    return nil
  }

  /// The sequences to read for the first call's next piece: that piece, and those that are needed soon after it.
  func sequences(from index: Int, _ side: Call.Side, before end: UInt64) -> [UInt64] {
    var sequences = calls[0].call[side].sequences(from: index, before: end)
    let first = sequences[0]
    for (call, _) in calls.dropFirst().prefix(LogReads.mostEntries)
    where sequences.count < LogReads.mostEntries {
      for side in Call.Side.allCases { sequences += call[side].sequences(from: 0, before: end) }
    }
    return Array(Set(sequences).filter { $0 >= first }.sorted().prefix(LogReads.mostEntries))
  }
}
