internal import Base

/// The times from the arrival of publishes to their release, until the host takes them. Publishes of one turn share an entry, and
/// the buffer is reused.
///
/// They include the writes of queues. They exclude refused messages, channels without an archive, and the trip from the agent
/// to the owner. They are accurate to one turn of the loop, which reads the clock once a turn.
public struct PublishLatencies: Sendable {
  /// Set by a host that calls `take` at each note `accepted`.
  public var isEnabled = false
  @usableFromInline var runs: [(nanoseconds: Int64, messages: Int)] = []

  @inline(__always) mutating func add(_ latency: Interval, messages: Int) {
    guard isEnabled else { return }
    if runs.last?.nanoseconds == latency.nanoseconds {
      runs[runs.count &- 1].messages &+= messages
    } else {
      runs.append((latency.nanoseconds, messages))
    }
  }

  /// Hands over and forgets the entries.
  @inlinable public mutating func take(_ each: (_ nanoseconds: Int64, _ messages: Int) -> Void) {
    for run in runs { each(run.nanoseconds, run.messages) }
    runs.removeAll(keepingCapacity: true)
  }
}
