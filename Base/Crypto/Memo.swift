internal import Digest

internal import class Report.Lock

/// Remembers the results of a costly pure function by the SHA-256 of its input. Any thread may use a memo.
final class Memo<Value: Sendable>: Sendable {
  /// A full memo starts again empty, so a flood of inputs costs only the function's time.
  private let capacity: Int
  private let results: Lock<[[UInt8]: Value]> = Lock([:])

  init(capacity: Int) { self.capacity = capacity }

  /// Returns the stored result, or that of `compute`. An error is not stored.
  func result<Failure>(for input: [UInt8], _ compute: () throws(Failure) -> Value) throws(Failure)
    -> Value
  {
    let key: [UInt8] = sha256(input)
    let known: Value? = results.withLock { $0[key] }
    let value: Value = if let known { known } else { try compute() }
    // A hit takes the lock as often as a miss, so that a simulated run does not depend on earlier runs.
    results.withLock { results in
      if known == nil, results.count >= capacity { results.removeAll() }
      results[key] = value
    }
    return value
  }
}
