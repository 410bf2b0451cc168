package import AgentBase
import Base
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

  private let loop: any HostLoop
  private var drawn: [UInt8] = []
  private var drawnAt: (monotonic: Instant, wall: Instant) = (.zero, .zero)
  /// So many first bytes of `drawn` are handed out, and zeroed.
  private var used: Int = 0

  package init(on loop: any HostLoop) { self.loop = loop }

  package func bytes(_ count: Int) -> [UInt8] {
    let now: Now = loop.now
    if drawnAt != (now.monotonic, now.wall) || drawn.count - used < count {
      drawnAt = (now.monotonic, now.wall)
      drawn = Random.bytes(max(count, Self.drawBytes))
      used = 0
    }
    let range: Range<Int> = used..<used + count
    used = range.upperBound
    defer { drawn.replaceSubrange(range, with: repeatElement(0, count: count)) }
    return Array(drawn[range])
  }
}
