/// Where an entry lies in a queue's log.
struct LogPlace: Comparable {
  /// A place behind every entry.
  static let end = LogPlace(sequence: .max, offset: .max)

  var sequence: UInt64
  /// The bytes of the entries before it, from an arbitrary start. Only differences have a meaning.
  var offset: Int
  var bytes = 0

  static func < (a: Self, b: Self) -> Bool { a.sequence < b.sequence }
}

// Supplements store a place as three numbers.
extension LogPlace {
  static let numberCount = 3
  /// No sum of a log's sizes reaches this bound, so arithmetic on stored numbers cannot overflow.
  private static let mostBytes: UInt64 = 1 << 56

  var numbers: [UInt64] { [sequence, UInt64(clamping: offset), UInt64(bytes)] }

  init?(_ numbers: [UInt64], at start: Int = 0) {
    guard start + Self.numberCount <= numbers.count, numbers[start + 2] <= UInt32.max else {
      return nil
    }
    self.init(
      sequence: numbers[start], offset: Self.size(numbers[start + 1]),
      bytes: Int(numbers[start + 2]))
  }

  /// Reads a stored size or count.
  static func size(_ number: UInt64) -> Int { Int(min(number, mostBytes)) }
}
