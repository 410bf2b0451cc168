internal import Base

/// A skill's number in 24 bits, and a term's frequency in that skill in 8.
struct Posting {
  static let numbers = 1 << 24
  private let bits: UInt32

  /// BM25 saturates long before a frequency of 255.
  init(number: Int, frequency: Int = 0) { bits = UInt32(number << 8 | min(frequency, 255)) }

  var number: Int { Int(bits >> 8) }
  var frequency: Float { Float(bits & 255) }
}

/// An inverted index. Each list is sorted by number, and none is empty.
struct PostingLists<Key: Hashable> {
  private var lists: [Key: [Posting]] = [:]

  var isEmpty: Bool { lists.isEmpty }

  subscript(key: Key) -> [Posting] { lists[key] ?? [] }

  func contains(_ number: Int, under key: Key) -> Bool {
    let list = self[key]
    let place = Self.place(of: number, in: list)
    return place < list.count && list[place].number == number
  }

  mutating func insert(_ posting: Posting, under key: Key) {
    Self.insert(posting, into: &lists[key, default: []])
  }

  mutating func remove(_ number: Int, under key: Key) {
    var list = lists.removeValue(forKey: key) ?? []
    let place = Self.place(of: number, in: list)
    invariant(place < list.count && list[place].number == number, "a removed posting is listed")
    list.remove(at: place)
    if !list.isEmpty { lists[key] = list.trimmingCapacity() }
  }

  mutating func removeAll(under key: Key) -> [Posting] { lists.removeValue(forKey: key) ?? [] }

  private static func insert(_ posting: Posting, into list: inout [Posting]) {
    guard let last = list.last, last.number > posting.number else { return list.append(posting) }
    list.insert(posting, at: place(of: posting.number, in: list))
  }

  private static func place(of number: Int, in list: [Posting]) -> Int {
    list.indices.partitionPoint { list[$0].number >= number }
  }
}

extension PostingLists: Sendable where Key: Sendable {}

extension Array {
  /// An array never shrinks by itself.
  func trimmingCapacity() -> Self { count * 3 < capacity ? map { $0 } : self }
}
