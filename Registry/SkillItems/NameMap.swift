internal import Digest

/// A dictionary by skills' names, in parts, so that growing, shrinking and visiting it each handle a small part at a time.
public struct NameMap<Value> {
  private var parts = [[String: Value]](repeating: [:], count: NameSweep.partCount)
  private let seed: UInt64
  public private(set) var count: Int = 0

  /// `seed`: a secret random number, so that nobody can choose names that share a part.
  public init(seed: UInt64) { self.seed = seed }

  public var isEmpty: Bool { count == 0 }

  public subscript(name: String) -> Value? {
    get { isEmpty ? nil : parts[part(of: name)][name] }
    set {
      if let newValue {
        if parts[part(of: name)].updateValue(newValue, forKey: name) == nil { count += 1 }
      } else {
        remove(name)
      }
    }
  }

  @discardableResult public mutating func remove(_ name: String) -> Value? {
    if isEmpty { return nil }
    let part: Int = part(of: name)
    guard let value = parts[part].removeValue(forKey: name) else { return nil }
    count -= 1
    // A dictionary never shrinks by itself.
    if parts[part].count * 8 < parts[part].capacity {
      parts[part] = Dictionary(uniqueKeysWithValues: parts[part].map { ($0.key, $0.value) })
    }
    return value
  }

  fileprivate func names(inPart part: Int) -> [String] {
    parts[part].isEmpty ? [] : parts[part].keys.sorted()
  }

  private func part(of name: String) -> Int {
    Int(xxh64(utf8: name, seed: seed) % UInt64(NameSweep.partCount))
  }
}

extension NameMap: Sendable where Value: Sendable {}

/// A pass over the names of a `NameMap` in batches. It visits each name that stays in the map, in an order that the seed decides.
public struct NameSweep: Sendable {
  fileprivate static let partCount: Int = 256

  private var nextPart: Int = 0
  private var partsLeft: Int = 0
  /// The unvisited names of the part before `nextPart`.
  private var rest: [String] = []

  public init() {}

  public var isFinished: Bool { partsLeft == 0 && rest.isEmpty }

  /// Begins a whole pass from the present place, so that frequent beginnings starve no name.
  public mutating func begin() { partsLeft = Self.partCount }

  public mutating func next<Value>(_ limit: Int, of map: NameMap<Value>) -> [String] {
    if map.isEmpty { self = NameSweep() }
    var batch: [String] = []
    while batch.count < limit, !isFinished {
      if let name = rest.popLast() {
        if map[name] != nil { batch.append(name) }
        continue
      }
      rest = map.names(inPart: nextPart)
      nextPart = (nextPart + 1) % Self.partCount
      partsLeft -= 1
    }
    return batch
  }

  /// As `next`, and begins another pass after the last one.
  public mutating func nextInCycle<Value>(_ limit: Int, of map: NameMap<Value>) -> [String] {
    if isFinished { begin() }
    return next(limit, of: map)
  }
}
