package import Base

/// Decides when a session over TCP pings its peer, and when it gives the peer up.
package struct Keepalive {
  package enum Step {
    case wait(Interval)
    /// The next check is due after `keepaliveTimeout`.
    case ping
    case close(reason: String)
  }

  /// When the unanswered ping was sent.
  private var pingSent: Instant?

  package init() {}

  package mutating func receivePong() { pingSent = nil }

  /// - Parameters:
  ///   - written: The last write that restarts the wait for an answer.
  ///   - silence: The time without a byte before a ping.
  ///   - timeout: The time for the answer.
  ///   - recheck: The pause between checks while the answer is awaited.
  package mutating func check(
    at now: Instant, lastRead: Instant, written: Instant = .zero, silence: Interval,
    timeout: Interval, recheck: Interval
  ) -> Step {
    if let pingSent, lastRead <= pingSent {
      if now - max(written, pingSent) < timeout { return .wait(recheck) }
      return .close(reason: "no answer to a keepalive ping")
    }
    let due: Instant = lastRead + silence
    if now < due { return .wait(due - now) }
    pingSent = now
    return .ping
  }
}
