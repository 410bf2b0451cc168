/// Values by slot. Takes a dictionary's place where every change of the map visits all slots: a look-up is two reads of arrays,
/// without hashing. The order of iteration depends only on the order of insertions and removals.
public struct SlotTable<Value> {
  /// For each slot, its index in `keys` and `entries`; -1: the slot has no value.
  @usableFromInline var places: [Int32] = []
  @usableFromInline var slots: [UInt16] = []
  /// No entry is nil outside the subscript, which lends them out as optionals.
  @usableFromInline var entries: [Value?] = []

  @inlinable public init() {}

  @inlinable public var keys: [UInt16] { slots }
  @inlinable public var values: some Collection<Value> { entries.lazy.map { $0! } }
  @inlinable public var count: Int { slots.count }
  @inlinable public var isEmpty: Bool { slots.isEmpty }

  @inlinable public subscript(slot: UInt16) -> Value? {
    get { place(of: slot).flatMap { entries[$0] } }
    set {
      if let at = place(of: slot) {
        if let newValue { entries[at] = newValue } else { remove(at: at) }
      } else if let newValue {
        append(newValue, for: slot)
      }
    }
    @inline(__always) _modify {
      if let at = place(of: slot) {
        defer { if case .none = entries[at] { remove(at: at) } }
        yield &entries[at]
      } else {
        var value: Value?
        defer { if let value { append(value, for: slot) } }
        yield &value
      }
    }
  }

  @inlinable func place(of slot: UInt16) -> Int? {
    Int(slot) < places.count && places[Int(slot)] >= 0 ? Int(places[Int(slot)]) : nil
  }

  @inlinable mutating func append(_ value: Value, for slot: UInt16) {
    if places.count <= Int(slot) {
      places += repeatElement(-1, count: Swift.max(Int(slot) + 1 - places.count, places.count))
    }
    places[Int(slot)] = Int32(slots.count)
    slots.append(slot)
    entries.append(value)
  }

  /// Fills the gap with the last entry.
  @inlinable mutating func remove(at: Int) {
    let last = slots.count - 1
    slots.swapAt(at, last)
    entries.swapAt(at, last)
    places[Int(slots[at])] = Int32(at)
    places[Int(slots.removeLast())] = -1
    entries.removeLast()
  }
}

extension SlotTable: Sequence {
  public struct Iterator: IteratorProtocol {
    @usableFromInline let table: SlotTable
    @usableFromInline var at = 0
    @inlinable init(_ table: SlotTable) { self.table = table }

    @inlinable public mutating func next() -> (key: UInt16, value: Value)? {
      guard at < table.count else { return nil }
      defer { at += 1 }
      return (table.slots[at], table.entries[at]!)
    }
  }

  @inlinable public func makeIterator() -> Iterator { Iterator(self) }
}

extension SlotTable: ExpressibleByDictionaryLiteral {
  public init(dictionaryLiteral pairs: (UInt16, Value)...) {
    for (slot, value) in pairs { self[slot] = value }
  }
}

extension SlotTable: Sendable where Value: Sendable {}

extension SlotTable: Equatable where Value: Equatable {
  public static func == (left: Self, right: Self) -> Bool {
    left.count == right.count && left.allSatisfy { right[$0.key] == $0.value }
  }
}

extension SlotTable: Hashable where Value: Hashable {
  public func hash(into hasher: inout Hasher) { hasher.combine(slots.sorted()) }
}
