internal import CNgtcp2

/// Pacing (RFC 9002 section 7.7) with the loop's timers, whose resolution is a millisecond.
extension ngtcp2_conn_stat {
  /// The shortest time between two bursts, in nanoseconds.
  private static let step: UInt64 = 2_000_000
  /// The bytes of one full system call.
  private static let leastBurst = 64_000

  /// False when the path is too short for the timers. The smoothed round trip would include the time that a busy peer takes.
  var isPaced: Bool { min_rtt >= Self.step }

  /// The bytes that one flush may send: a step's share of the congestion window.
  var burstBytes: Int {
    isPaced ? max(Self.leastBurst, Int(cwnd * 5 / 4 * Self.step / max(smoothed_rtt, 1))) : .max
  }
}
