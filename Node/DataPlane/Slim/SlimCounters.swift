/// Counted on one loop.
package struct SlimCounters: Sendable {
  /// Publishes to names without subscribers.
  package var unrouted = 0
  /// Publishes and subscriptions under another org's name, or with names that contradict each other.
  package var withoutRight = 0
  /// Messages with a missing or wrong header MAC.
  package var badMacs = 0
  /// Messages whose ttl ran out.
  package var expired = 0
  /// Archived publishes that could not be written.
  package var refused = 0
  /// Streams that read an archived channel on by themselves, because their queue ran over or they had missed messages.
  package var lagging = 0
  /// Streams ended because their queue ran over, and messages dropped from such queues.
  package var overflows = 0
  package var dropped = 0
  /// Messages for subscribers of another node that was out of reach, or whose link was full.
  package var unreachable = 0
  /// Streams of apps whose wire is older than any that is served.
  package var outdated = 0

  static func + (a: SlimCounters, b: SlimCounters) -> SlimCounters {
    var sum = a
    sum.unrouted += b.unrouted
    sum.withoutRight += b.withoutRight
    sum.badMacs += b.badMacs
    sum.expired += b.expired
    sum.refused += b.refused
    sum.lagging += b.lagging
    sum.overflows += b.overflows
    sum.dropped += b.dropped
    sum.unreachable += b.unreachable
    sum.outdated += b.outdated
    return sum
  }
}
