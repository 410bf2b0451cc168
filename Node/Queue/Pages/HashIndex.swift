import Base

/// A multimap from hashes to locations, of 32 bits each, in about 10 bytes for each pair.
///
/// The table grows and shrinks by one bucket at a time (linear hashing), so no operation takes long.
struct HashIndex {
  /// The mean number of pairs in a bucket.
  private static let load: ClosedRange<Int> = 32...128
  /// The pairs by which a full bucket grows. Doubling would waste a third of the memory.
  private static let growth = 24

  /// A pair has its hash in the upper half.
  private var buckets: [[UInt64]] = []
  private(set) var count = 0

  var bytes: Int { 10 * count }

  /// Spares an empty index the splits on its way to this size.
  mutating func reserve(_ pairs: Int) {
    invariant(count == 0, "an index in use is resized")
    buckets = Array(repeating: [], count: pairs / Self.load.upperBound + 1)
  }

  func locations(of hash: UInt32) -> [UInt32] {
    if count == 0 { return [] }
    var found: [UInt32] = []
    for pair in buckets[bucket(of: hash)] where pair >> 32 == hash {
      found.append(UInt32(truncatingIfNeeded: pair))
    }
    return found
  }

  mutating func insert(_ location: UInt32, for hash: UInt32) {
    if count >= buckets.count * Self.load.upperBound { split() }
    add(UInt64(hash) << 32 | UInt64(location))
    count += 1
  }

  /// Returns whether the index had the pair.
  mutating func remove(_ location: UInt32, for hash: UInt32) -> Bool {
    guard count > 0 else { return false }
    let home = bucket(of: hash)
    guard let at = buckets[home].firstIndex(of: UInt64(hash) << 32 | UInt64(location)) else {
      return false
    }
    buckets[home].swapAt(at, buckets[home].count - 1)
    buckets[home].removeLast()
    if buckets[home].capacity > buckets[home].count + 2 * Self.growth {
      buckets[home] = buckets[home].map { $0 }
    }
    count -= 1
    if count == 0 {
      buckets = []
    } else if count < (buckets.count - 1) * Self.load.lowerBound {
      for pair in buckets.removeLast() { add(pair) }
    }
    return true
  }

  private mutating func split() {
    if buckets.isEmpty { return buckets.append([]) }
    let pairs = exchange(&buckets[bucket(of: UInt32(buckets.count))], with: [])
    buckets.append([])
    for pair in pairs { add(pair) }
  }

  private mutating func add(_ pair: UInt64) {
    let home = bucket(of: UInt32(pair >> 32))
    if buckets[home].count == buckets[home].capacity {
      buckets[home].reserveCapacity(buckets[home].count + Self.growth)
    }
    buckets[home].append(pair)
  }

  /// A bucket that has not been split in this round is chosen by one bit less.
  private func bucket(of hash: UInt32) -> Int {
    let mask = Int(UInt.max >> buckets.count.leadingZeroBitCount)
    let wide = Int(hash) & mask
    return wide < buckets.count ? wide : wide & mask >> 1
  }
}
