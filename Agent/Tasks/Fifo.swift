/// A queue whose first element is removed in amortised constant time.
struct Fifo<Element: Sendable>: RandomAccessCollection, Sendable {
  private var storage: [Element] = []
  private(set) var startIndex = 0
  var endIndex: Int { storage.count }

  init() {}
  init(_ elements: [Element]) { storage = elements }

  subscript(index: Int) -> Element { storage[index] }

  mutating func append(_ element: Element) { storage.append(element) }

  @discardableResult mutating func pop() -> Element? {
    guard let first else { return nil }
    startIndex += 1
    if startIndex * 2 >= storage.count {
      storage.removeFirst(startIndex)
      startIndex = 0
    }
    return first
  }
}
