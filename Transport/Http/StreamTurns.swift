/// Gives each share of a slow connection the same bytes in a round, however many streams it has. The streams of a share take
/// turns.
///
/// A share is a tenant, and all tenants of one peer cluster count as one.
package struct StreamTurns {
  /// A stream with no more queued bytes, such as a heartbeat or a renewal, needs no turn.
  private static let smallBytes: Int = 1 << 10

  /// The bytes of each share in this round.
  private var spent: [String: Int] = [:]
  /// Deferred streams, oldest first.
  private var waiting: [HttpStream] = []

  package init() {}

  /// Returns whether the stream may send a frame of up to `quantum` bytes. If not, `nextRound` returns the stream later.
  package mutating func admit(_ stream: HttpStream, quantum: Int) -> Bool {
    if exchange(&stream.hasTurn, with: false) || stream.queuedBytes <= Self.smallBytes {
      return true
    }
    if charge(stream, quantum: quantum) { return true }
    waiting.append(stream)
    return false
  }

  /// Begins a round when no admitted stream can send. Returns the streams whose turn has come.
  package mutating func nextRound(quantum: Int) -> [HttpStream] {
    if spent.isEmpty { return [] }
    spent.removeAll(keepingCapacity: !waiting.isEmpty)
    var resumed: [HttpStream] = []
    for stream in exchange(&waiting, with: []) where stream.isOpen {
      stream.hasTurn = charge(stream, quantum: quantum)
      if stream.hasTurn { resumed.append(stream) } else { waiting.append(stream) }
    }
    return resumed
  }

  private mutating func charge(_ stream: HttpStream, quantum: Int) -> Bool {
    let bytes: Int = spent[stream.share] ?? 0
    guard bytes < quantum else { return false }
    spent[stream.share] = bytes + min(stream.queuedBytes, quantum)
    return true
  }
}
