internal import Base
internal import ShellProcess

/// Splits output into lines or blocks. The parts depend only on the bytes and not on their timing, because another attempt
/// must repeat the parts of a stream.
struct PartSplitter {
  /// The most bytes of a part; at least 4.
  private let limit: Int
  private let splitsLines: Bool
  private var pending: [UInt8] = []
  /// The start of the next part in `pending`. There is no line break from there to `searched`.
  private var start = 0
  private var searched = 0
  private var hasEnded = false

  init(limit: Int, splitsLines: Bool) {
    invariant(limit >= 4, "a part of \(limit) bytes cannot hold every character")
    self.limit = limit
    self.splitsLines = splitsLines
  }

  mutating func add(_ bytes: [UInt8]) {
    if start > 0 { pending = Array(pending[start...]) }
    searched -= exchange(&start, with: 0)
    pending += bytes
  }

  /// Makes the remaining bytes a part.
  mutating func end() { hasEnded = true }

  /// Returns the next complete part. A line includes its line break, and a long line is cut between two characters.
  mutating func next() -> [UInt8]? {
    var end = min(pending.count, start + limit)
    if splitsLines, let lineBreak = pending[searched..<end].position(of: .newline) {
      end = lineBreak + 1
    } else if end < pending.count {
      for _ in 0..<3 where splitsLines && pending[end] & 0xc0 == 0x80 { end -= 1 }
    } else if !hasEnded || start == end {
      searched = end
      return nil
    }
    searched = end
    return Array(pending[exchange(&start, with: end)..<end])
  }
}
