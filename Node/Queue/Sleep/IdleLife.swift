public import Base
import ChannelMessages
import Codec

/// Counts the time for which a queue has had neither clients nor calls, and decides when it expires.
///
/// A *mark* as the log's last entry has the start of that time, so that a new owner goes on counting. Each client's arrival
/// appends an entry, which voids the mark.
///
/// So restarts do not postpone the expiry, and a skill that was served until a crash gets its whole idle life. The time for
/// which the node was down counts. A stored result or a dead letter counts as a call. An unloaded queue is loaded first, so
/// the decision never rests on its stub. A lane counts anew at each owner.
public struct IdleLife {
  /// A mark is a tag and a varint.
  private static let markBytes: Int = 11

  public private(set) var unusedSince: Instant?
  private var isMarked: Bool = false

  public init(unusedSince: Instant? = nil) { self.unusedSince = unusedSince }

  /// Takes the last entry of the stored log.
  public mutating func receive(lastEntry bytes: [UInt8], at now: Now) {
    guard bytes.count <= Self.markBytes, let entry = try? QueueEntry(decoding: bytes),
      entry.unusedSinceUnixMs > 0
    else { return }
    isMarked = true
    unusedSince =
      unusedSince ?? now.monotonic
      + .milliseconds(min(entry.unusedSinceUnixMs - now.unixMilliseconds, 0))
  }

  /// Follows each `append`.
  public mutating func noteAppend(_ entry: EncodedEntry, at now: Now) {
    guard unusedSince != nil else { return }
    isMarked = false
    receive(lastEntry: entry.bytes, at: now)
  }

  /// Follows each `attach`, as a visit may end before the next tick.
  public mutating func noteUse(of engine: QueueEngine) {
    if engine.hasUsers { self = IdleLife() }
  }

  /// Follows each tick and its effects. It may write a mark.
  public mutating func tick(_ engine: QueueEngine, at now: Now) {
    // A lane comes into use without an arrival at its main queue.
    if isMarked, engine.hasUsers { engine.write(QueueEntry(), at: now) }
    noteUse(of: engine)
    guard engine.isIdle else { return }
    let since: Instant = unusedSince ?? now.monotonic
    unusedSince = since
    guard !isMarked, engine.exists, !engine.isLane, engine.idleSeconds > 0, engine.isLogAtRest
    else { return }
    engine.write(QueueEntry(unusedSinceUnixMs: now.unixNanoseconds(of: since) / 1_000_000), at: now)
  }

  /// When the queue is erased unless it is used; nil: it is in use, or lasts for ever.
  public func expiry(of engine: QueueEngine) -> Instant? {
    guard let unusedSince, engine.isIdle else { return nil }
    guard engine.exists else { return unusedSince }
    return engine.idleSeconds > 0 ? unusedSince + .seconds(Int64(engine.idleSeconds)) : nil
  }
}

extension QueueEngine {
  fileprivate var hasUsers: Bool {
    clients.count > followers.count || !followers.lanesInUse.isEmpty || !earlyCallers.isEmpty
  }
}
