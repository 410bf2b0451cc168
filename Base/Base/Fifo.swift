/// A queue whose first element is removed in amortised constant time. Index 0 is the first element.
public struct Fifo<Element>: RandomAccessCollection, MutableCollection {
  /// Places before `head` are nil, all others are not.
  @usableFromInline var storage: [Element?] = []
  @usableFromInline var head = 0

  @inlinable public init() {}
  @inlinable public init(_ elements: [Element]) { storage = elements.map { $0 } }

  @inlinable public var startIndex: Int { 0 }
  @inlinable public var endIndex: Int { storage.count - head }

  @inlinable public subscript(index: Int) -> Element {
    get { storage[head + index]! }
    _modify { yield &storage[head + index]! }
  }

  @inlinable public mutating func append(_ element: Element) { storage.append(element) }

  @discardableResult @inlinable public mutating func pop() -> Element? {
    guard head < storage.count else { return nil }
    let first = storage[head].take()
    head += 1
    if head * 2 >= storage.count {
      storage.removeFirst(head)
      storage.releaseSpareCapacity()
      head = 0
    }
    return first
  }
}

extension Fifo: Sendable where Element: Sendable {}
