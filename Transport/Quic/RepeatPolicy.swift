internal import Base

/// Decides which packets are sent twice. A retransmission takes more than a round trip and a copy only a millisecond, so sparse
/// traffic on a far path that loses packets gets copies. The receiver drops the second packet (RFC 9000 section 12.3).
///
/// Copies hide losses from congestion control (RFC 9265), so a sender that could fill the path sends no copies.
struct RepeatPolicy {
  /// The time between a packet and its copy: packets that leave together are often lost together.
  static let delay = Interval.milliseconds(1)
  /// Bytes in flight up to which packets are copied. Packets and copies together fit an initial window (RFC 9002 section 7.2).
  static let flightBytes = 6_000
  /// On a shorter path a retransmission is fast enough.
  static let leastRoundTrip = Interval.milliseconds(10)
  /// The time after a loss for which a path counts as lossy.
  static let memory = Interval.seconds(30)

  private var lossyUntil = Instant.zero

  mutating func receiveLoss(at time: Instant, roundTrip: Interval) {
    if roundTrip >= Self.leastRoundTrip { lossyUntil = time + Self.memory }
  }

  func isLossy(at time: Instant) -> Bool { time < lossyUntil }

  /// Returns true when the packets of one flush on a lossy path get copies. Bare acknowledgements add nothing to the flight.
  static func repeats(flightBefore: Int, flightAfter: Int, hasBacklog: Bool) -> Bool {
    flightBefore < flightAfter && flightAfter <= flightBytes && !hasBacklog
  }
}
