package import Base
import BaseCrypto

/// Hands out random bytes for calls. A draw from libcrypto costs a system call, whatever its size, so the calls of one
/// turn share a draw. No byte is used in a later turn, which a restored VM snapshot would repeat. On the agent's loop.
package final class RandomPool {
  #if hasFeature(Embedded)
    /// The module's draws are cheap, and its clocks may be too coarse to tell turns apart, so it draws no spare bytes.
    private static let drawBytes: Int = 0
  #else
    private static let drawBytes: Int = 512
  #endif

  /// Gives the clocks at the start of the present turn.
  private let turn: () -> Now
  private var drawn: [UInt8] = []
  private var drawnAt: (monotonic: Instant, wall: Instant) = (.zero, .zero)
  /// So many first bytes of `drawn` are handed out, and zeroed.
  private var used: Int = 0

  package init(turn: @escaping () -> Now) { self.turn = turn }

  package func bytes(_ count: Int) -> [UInt8] { take(count) { Array($0) } }

  package func number() -> UInt64 { take(8) { UInt64(bigEndianBytes: $0) } }

  private func take<Value>(_ count: Int, _ read: (ArraySlice<UInt8>) -> Value) -> Value {
    let now: Now = turn()
    if drawnAt != (now.monotonic, now.wall) || drawn.count - used < count {
      drawnAt = (now.monotonic, now.wall)
      drawn = Random.bytes(max(count, Self.drawBytes))
      used = 0
    }
    let range: Range<Int> = used..<used + count
    used = range.upperBound
    defer { drawn.replaceSubrange(range, with: repeatElement(0, count: count)) }
    return read(drawn[range])
  }
}
