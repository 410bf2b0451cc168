import AgentBase
import Base

/// The failures in a row of a session or a line, and the pause before its next attempt.
struct Retries {
  private static let pauses: ClosedRange<Int64> = 20...1_000
  /// A session's attempt may cost a handshake. After so many, which outlast a lease, its pauses grow up to four times as long.
  private static let promptSessions = 30
  private static let finalCodes = [
    "forbidden", "bad_request", "too_large", "unimplemented", "quota_exceeded", "damaged",
  ]

  /// Why the last attempt has failed; nil once the relay answers.
  var lastError: AgentError?
  private var milliseconds = Retries.pauses.lowerBound
  private var sessions = 0

  /// Whether another attempt would get this refusal too. A token may have expired, so only its second refusal is final.
  func isFinal(_ error: AgentError) -> Bool {
    Self.finalCodes.contains(error.code) || error.kind == .auth && lastError?.kind == .auth
  }

  mutating func nextPause() -> Interval {
    .milliseconds(exchange(&milliseconds, with: min(2 * milliseconds, Self.pauses.upperBound)))
  }

  mutating func nextSessionPause() -> Interval {
    sessions = min(sessions + 1, 4 * Self.promptSessions)
    return nextPause().scaled(by: max(Double(sessions) / Double(Self.promptSessions), 1))
  }

  mutating func resetPause() { milliseconds = Self.pauses.lowerBound }
}

/// The backoff while a node lacks the memory, the disk space or the quota for a line. An answer does not reset it, as a queue may
/// accept each OPEN and refuse the CONFIGURE behind it.
struct CapacityBackoff {
  private static let pauses = Interval.milliseconds(500)...Interval.seconds(16)
  /// Calls and leases cannot wait for longer.
  private static let urgentPause = Interval.seconds(1)

  private var pause = CapacityBackoff.pauses.lowerBound
  private var resetsAt = Instant.zero

  mutating func nextPause(isUrgent: Bool, at now: Instant) -> Interval {
    pause =
      now >= resetsAt ? Self.pauses.lowerBound : min(pause.scaled(by: 2), Self.pauses.upperBound)
    resetsAt = now + Self.pauses.upperBound.scaled(by: 2)
    return isUrgent ? min(pause, Self.urgentPause) : pause
  }
}

/// The wait for a sign of life. The timeout doubles with each silence, as the cause may be a slow network.
struct SilenceWatch {
  /// Since when an answer is due; nil: none is.
  var since: Instant?
  private var timeout = AgentLimits.silence

  mutating func expectAnswer(at now: Instant) { since = since ?? now }

  /// A prompt answer to a heartbeat or a renewal shows that the network is quick again.
  mutating func noteRoundTrip(at now: Instant) {
    if let since, now - since < .seconds(1) { timeout = AgentLimits.silence }
  }

  /// Returns true once for each silence.
  mutating func hasTimedOut(at now: Instant) -> Bool {
    guard now - (since ?? now) > timeout else { return false }
    since = nil
    timeout = min(timeout.scaled(by: 2), .minutes(2))
    return true
  }
}

extension AgentError {
  static let silentRelay = AgentError(.transport, "unavailable", "the relay does not answer")
  static let capacityCodes = ["disk_full", "quota_exceeded"]

  var isLackOfCapacity: Bool { Self.capacityCodes.contains(code) }

  /// Whether this failure to sign in or to find a cluster needs somebody's help.
  func barsAccess(toPeer isPeer: Bool) -> Bool {
    kind == .auth || isMisconfigured || isPeer && ["not_found", "quota_exceeded"].contains(code)
  }

  /// Whether a new token may end this refusal.
  var concernsToken: Bool { kind == .auth && code != "forbidden" }
}
