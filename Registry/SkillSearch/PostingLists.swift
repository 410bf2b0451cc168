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
  /// No key is in both. A list is split once it is longer than a block, and stays so.
  private var lists: [Key: [Posting]] = [:]
  private var splitLists: [Key: SplitList] = [:]

  var isEmpty: Bool { lists.isEmpty && splitLists.isEmpty }

  /// Copies a long list.
  subscript(key: Key) -> [Posting] { lists[key] ?? splitLists[key]?.joined() ?? [] }

  func count(under key: Key) -> Int { lists[key]?.count ?? splitLists[key]?.count ?? 0 }

  func contains(_ number: Int, under key: Key) -> Bool {
    let list: [Posting] = lists[key] ?? splitLists[key]?.block(of: number) ?? []
    let place = list.place(of: number)
    return place < list.count && list[place].number == number
  }

  mutating func insert(_ posting: Posting, under key: Key) {
    if let index = splitLists.index(forKey: key) { return splitLists.values[index].insert(posting) }
    guard let index = lists.index(forKey: key) else { return lists[key] = [posting] }
    lists.values[index].insertInOrder(posting)
    guard lists.values[index].count > SplitList.blockNumbers else { return }
    splitLists[key] = SplitList(lists.remove(at: index).value)
  }

  mutating func remove(_ number: Int, under key: Key) {
    if var split = splitLists.removeValue(forKey: key) {
      split.remove(number)
      if split.count > 0 { splitLists[key] = split }
      return
    }
    var list = lists.removeValue(forKey: key) ?? []
    list.removePosting(of: number)
    if !list.isEmpty { lists[key] = list }
  }

  mutating func removeAll(under key: Key) -> [Posting] {
    lists.removeValue(forKey: key) ?? splitLists.removeValue(forKey: key)?.joined() ?? []
  }
}

/// A long posting list in blocks of consecutive numbers, so that a change moves 16 KiB at most.
private struct SplitList {
  static let blockNumbers: Int = 4_096

  private var blocks: [[Posting]] = []
  private(set) var count: Int = 0

  init(_ postings: [Posting]) {
    for posting in postings { insert(posting) }
  }

  func block(of number: Int) -> [Posting] {
    number / Self.blockNumbers < blocks.count ? blocks[number / Self.blockNumbers] : []
  }

  func joined() -> [Posting] {
    var all: [Posting] = []
    all.reserveCapacity(count)
    for block in blocks { all += block }
    return all
  }

  mutating func insert(_ posting: Posting) {
    while blocks.count <= posting.number / Self.blockNumbers { blocks.append([]) }
    blocks[posting.number / Self.blockNumbers].insertInOrder(posting)
    count += 1
  }

  mutating func remove(_ number: Int) {
    blocks[number / Self.blockNumbers].removePosting(of: number)
    count -= 1
  }
}

extension [Posting] {
  fileprivate func place(of number: Int) -> Int {
    indices.partitionPoint { self[$0].number >= number }
  }

  fileprivate mutating func insertInOrder(_ posting: Posting) {
    guard let last, last.number > posting.number else { return append(posting) }
    insert(posting, at: place(of: posting.number))
  }

  fileprivate mutating func removePosting(of number: Int) {
    let place: Int = place(of: number)
    invariant(place < count && self[place].number == number, "a removed posting is listed")
    remove(at: place)
    self = trimmingCapacity()
  }
}

extension PostingLists: Sendable where Key: Sendable {}

extension Array {
  /// An array never shrinks by itself.
  func trimmingCapacity() -> Self { count * 3 < capacity ? map { $0 } : self }
}
