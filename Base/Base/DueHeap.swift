/// Things that are due at a time, in a binary heap; those of one time in the order in which they came.
public struct DueHeap<Element> {
  @usableFromInline var heap: [(at: Instant, serial: UInt64, element: Element)] = []
  @usableFromInline var serial: UInt64 = 0

  @inlinable public init() {}

  @inlinable public var count: Int { heap.count }
  @inlinable public var next: Instant? { heap.first?.at }
  /// The element that is due at `next`.
  @inlinable public var first: Element? { heap.first?.element }

  @inlinable public mutating func set(_ at: Instant, _ element: Element) {
    serial += 1
    heap.append((at, serial, element))
    var child = heap.count - 1
    while child > 0, isBefore(child, (child - 1) / 2) {
      heap.swapAt(child, (child - 1) / 2)
      child = (child - 1) / 2
    }
  }

  /// Takes the first element if it is due.
  @inlinable public mutating func take(_ now: Instant) -> Element? {
    guard let next, next <= now else { return nil }
    heap.swapAt(0, heap.count - 1)
    let first = heap.removeLast()
    heap.releaseSpareCapacity()
    var parent = 0
    while true {
      var least = parent
      for child in 2 * parent + 1...2 * parent + 2
      where child < heap.count && isBefore(child, least) {
        least = child
      }
      if least == parent { return first.element }
      heap.swapAt(parent, least)
      parent = least
    }
  }

  @inlinable func isBefore(_ a: Int, _ b: Int) -> Bool {
    (heap[a].at, heap[a].serial) < (heap[b].at, heap[b].serial)
  }
}
