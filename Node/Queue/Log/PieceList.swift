import Base

/// The places of the pieces of one request, result or state.
struct PieceList {
  /// By index. A place is nil only while the log is being read.
  private(set) var places: [LogPlace?] = []
  /// The bytes that the pieces count in limits.
  var cost = 0
  /// The bytes of their entries.
  private(set) var entryBytes = 0
  /// No piece lies before this place. After a piece has moved, the floor is too low until `raiseFloor`.
  private(set) var floor = LogPlace.end

  var count: Int { places.count }
  var isEmpty: Bool { places.isEmpty }

  /// Returns the piece's former place.
  @discardableResult
  mutating func set(_ index: Int, to place: LogPlace) -> LogPlace? {
    while places.count <= index { places.append(nil) }
    let old = exchange(&places[index], with: place)
    entryBytes += place.bytes - (old?.bytes ?? 0)
    floor = min(floor, place)
    return old
  }

  /// Returns the places of the removed pieces, and sets `cost` to 0. Takes time in proportion to the pieces.
  mutating func removePieces(from index: Int) -> ArraySlice<LogPlace?> {
    let old: [LogPlace?] = exchange(&self, with: PieceList()).places
    for case (let at, let place?) in old.prefix(index).enumerated() { set(at, to: place) }
    return old.dropFirst(index)
  }

  /// Takes time in proportion to the pieces.
  mutating func raiseFloor() { floor = places.reduce(.end) { min($0, $1 ?? .end) } }

  /// The sequences of the pieces from this one on, as far as they ascend.
  func sequences(from index: Int, before end: UInt64) -> [UInt64] {
    var sequences: [UInt64] = []
    for case let place? in places[index...].prefix(LogReads.mostEntries) {
      guard place.sequence > sequences.last ?? 0, place.sequence < end else { break }
      sequences.append(place.sequence)
    }
    return sequences
  }

  // MARK: in supplements

  var numbers: [UInt64] { places.flatMap { $0?.numbers ?? [] } }

  /// Returns false if the numbers are no places.
  mutating func append(numbers: [UInt64]) -> Bool {
    for start in stride(from: 0, to: numbers.count, by: LogPlace.numberCount) {
      guard let place = LogPlace(numbers, at: start) else { return false }
      set(count, to: place)
    }
    return true
  }
}
