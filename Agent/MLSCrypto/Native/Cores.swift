internal import Dispatch

/// Work on many values, spread over the machine's cores.
enum Cores {
  /// Fewer values are worked on by the caller alone: waking another core takes as long as a signature.
  private static let least = 8

  /// Calls `work` once for each index, in any order and at the same time. Returns when all is done.
  static func each(_ count: Int, _ work: @Sendable (Int) -> Void) {
    if count < least {
      for index in 0..<count { work(index) }
    } else {
      DispatchQueue.concurrentPerform(iterations: count, execute: work)
    }
  }

  /// A value for each index, in their order; the fault of the first one that fails.
  static func map<T: Sendable>(
    _ count: Int, _ work: @Sendable (Int) throws(CryptoFault) -> T
  ) throws(CryptoFault) -> [T] {
    var results = [Result<T, CryptoFault>?](repeating: nil, count: count)
    results.withUnsafeMutableBufferPointer { results in
      // Each index writes to its own place.
      nonisolated(unsafe) let place = results
      each(count) { index in
        place[index] = Result { () throws(CryptoFault) in try work(index) }
      }
    }
    var out: [T] = []
    out.reserveCapacity(count)
    for result in results { if let result { out.append(try result.get()) } }
    return out
  }
}
