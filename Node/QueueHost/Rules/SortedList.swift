/// A sorted list in chunks, so that no operation copies or rehashes all elements.
///
/// Each operation finds its place by `isBefore`, which must be true for exactly the elements before that place.
struct SortedList<Element> {
  private static var chunkLength: Int { 256 }

  /// No chunk is empty.
  private var chunks: [[Element]] = []

  var first: Element? { chunks.first?.first }

  func first(behind isBefore: (Element) -> Bool) -> Element? {
    place(behind: isBefore).map { chunks[$0.chunk][$0.index] }
  }

  /// Returns up to `count` elements, and at least one if there is any.
  func next(_ count: Int, behind isBefore: (Element) -> Bool) -> [Element] {
    place(behind: isBefore).map { Array(chunks[$0.chunk][$0.index...].prefix(count)) } ?? []
  }

  mutating func insert(_ element: Element, behind isBefore: (Element) -> Bool) {
    if chunks.isEmpty { return chunks.append([element]) }
    let last: Int = chunks.count - 1
    let (chunk, index): (Int, Int) = place(behind: isBefore) ?? (last, chunks[last].count)
    chunks[chunk].insert(element, at: index)
    guard chunks[chunk].count == Self.chunkLength else { return }
    let half: Int = Self.chunkLength / 2
    chunks.insert(Array(chunks[chunk][half...]), at: chunk + 1)
    chunks[chunk] = Array(chunks[chunk][..<half])
  }

  mutating func removeFirst(behind isBefore: (Element) -> Bool) {
    guard let (chunk, index) = place(behind: isBefore) else { return }
    chunks[chunk].remove(at: index)
    if chunks[chunk].isEmpty { chunks.remove(at: chunk) }
  }

  private func place(behind isBefore: (Element) -> Bool) -> (chunk: Int, index: Int)? {
    let chunk: Int = Self.count(in: chunks) { isBefore($0[$0.count - 1]) }
    return chunk < chunks.count ? (chunk, Self.count(in: chunks[chunk], isBefore)) : nil
  }

  /// A binary search.
  private static func count<Item>(in items: [Item], _ isBefore: (Item) -> Bool) -> Int {
    var low: Int = 0
    var high: Int = items.count
    while low < high {
      let middle: Int = (low + high) / 2
      if isBefore(items[middle]) { low = middle + 1 } else { high = middle }
    }
    return low
  }
}
