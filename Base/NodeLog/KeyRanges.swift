internal import Base
internal import Glibc

/// Ranges of keys, in order and apart from each other. Each holds keys from its first up to, not including, its end.
public struct KeyRanges: Sendable {
  public struct Range: Sendable, Equatable {
    public var from: [UInt8]
    public var to: [UInt8]
  }
  public private(set) var all: [Range] = []

  public init() {}
  public var isEmpty: Bool { all.isEmpty }

  public func holds(_ key: UnsafeRawBufferPointer) -> Bool {
    if all.isEmpty { return false }
    let at = firstEnding(after: key)
    return at < all.count && compare(all[at].from, key) <= 0
  }

  /// The ranges that hold keys of `from ..< to`; `to` nil: up to the last.
  func meeting(_ from: UnsafeRawBufferPointer, _ to: UnsafeRawBufferPointer?) -> KeyRanges {
    if all.isEmpty { return self }
    let first = firstEnding(after: from)
    var end = first
    while end < all.count, to.map({ compare(all[end].from, $0) < 0 }) ?? true { end += 1 }
    var found = KeyRanges()
    found.all = Array(all[first..<end])
    return found
  }

  /// Adds a range and joins it with those that it meets.
  public mutating func add(from: UnsafeRawBufferPointer, to: UnsafeRawBufferPointer) {
    guard compareKeys(from, to) < 0 else { return }
    // Ranges that end where this one begins are met, too.
    let first = all.indices.partitionPoint { compare(all[$0].to, from) >= 0 }
    var end = first
    var joined = Range(from: [UInt8](from), to: [UInt8](to))
    while end < all.count, compare(all[end].from, to) <= 0 {
      if compare(all[end].from, from) < 0 { joined.from = all[end].from }
      if compare(all[end].to, to) > 0 { joined.to = all[end].to }
      end += 1
    }
    if end == first + 1 {
      all[first] = joined
    } else {
      all.replaceSubrange(first..<end, with: [joined])
    }
  }

  private func firstEnding(after key: UnsafeRawBufferPointer) -> Int {
    all.indices.partitionPoint { compare(all[$0].to, key) > 0 }
  }

  private func compare(_ a: [UInt8], _ b: UnsafeRawBufferPointer) -> Int {
    a.withUnsafeBytes { compareKeys($0, b) }
  }
}
