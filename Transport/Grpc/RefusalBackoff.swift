package import Base

/// Spaces the dials to a node while TLS refuses them, for example for an expired certificate. Each costs both ends a handshake.
package struct RefusalBackoff {
  /// The first refusal causes no pause. Later ones double it within these bounds.
  private static let pauses: ClosedRange<Interval> = .milliseconds(100) ... .seconds(2)

  private var pause: Interval = .seconds(0)
  private var retryAt: Instant = .zero
  private var last: (text: String, reason: FaultReason)?

  package init() {}

  /// Returns the last refusal until the next dial is due.
  package func refusal(at now: Instant) -> (text: String, reason: FaultReason)? {
    now < retryAt ? last : nil
  }

  /// Takes the end of a connection. Any other end than a refusal resets the pause.
  package mutating func receiveClosed(_ text: String, reason: FaultReason?, at now: Instant) {
    guard let reason, [.untrustedCertificate, .certificateRefused, .tlsAlert].contains(reason)
    else {
      self = RefusalBackoff()
      return
    }
    // The clock's low digits take up to a quarter off the pause, so that clients do not dial in step.
    let jitter: Int64 = pause.nanoseconds / 4 * (now.nanoseconds % 1_021) / 1_021
    retryAt = now + Interval(nanoseconds: pause.nanoseconds - jitter)
    last = (text, reason)
    let doubled = Interval(nanoseconds: pause.nanoseconds * 2)
    pause = min(max(doubled, Self.pauses.lowerBound), Self.pauses.upperBound)
  }
}
