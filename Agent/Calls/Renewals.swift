import Base
import ChannelMessages

/// A worker's renewals in one queue: their stamps, the queue's answers, and whether heartbeats stand in for them.
struct Renewals {
  private enum Idleness {
    case awake
    /// The queue has sent its configuration, so a worker without work asks at its next tick.
    case mayAsk
    /// The newest renewal has asked for idleness.
    case asked
    case granted
  }

  /// The length of a lease at the worker, unless its grant states a longer one.
  let duration: Interval
  /// The newest renewal's stamp: nanoseconds of the monotonic clock. Each one is above the last.
  private(set) var stamp: UInt64 = 0
  /// The newest stamp that the queue has answered. Never above `stamp`.
  private(set) var confirmed: UInt64 = 0
  /// The last answer on this stream, if it has counted leases. In a session, it may have overtaken their grants.
  private var counted: (stamp: UInt64, unrenewed: [UInt64])?
  private var idleness: Idleness = .awake
  /// Every renewal from this stamp on has asked for idleness. A far queue answers one only after the next has left.
  private var askedFrom: UInt64 = 0

  init(leaseMilliseconds: UInt64) {
    duration = Self.duration(ofLease: leaseMilliseconds)
  }

  /// The part of a lease that the worker uses: a tick may be late, and the clocks may differ in their rates.
  static func duration(ofLease milliseconds: UInt64) -> Interval {
    .milliseconds(Int64(milliseconds) * 19 / 20 - 2 * Limits.queueTickMilliseconds)
  }

  var pause: Interval { min(Interval(nanoseconds: duration.nanoseconds / 5), .seconds(2)) }
  var areSuspended: Bool { idleness == .granted }
  var mayHaveLeaseOnItsWay: Bool { counted != nil }

  func isDue(mayBeIdle: Bool, at now: Instant) -> Bool {
    switch idleness {
    case .granted where mayBeIdle: false
    case .mayAsk where mayBeIdle: true
    default: now >= Instant(nanoseconds: Int64(stamp)) + pause
    }
  }

  /// Returns the stamp of a new renewal.
  mutating func next(asksForIdleness: Bool, at now: Instant) -> UInt64 {
    stamp = max(stamp + 1, UInt64(clamping: now.nanoseconds))
    if idleness != .asked { askedFrom = stamp }
    idleness = asksForIdleness ? .asked : .awake
    return stamp
  }

  mutating func receive(_ response: borrowing QueueResponse) {
    if response.kind == .renewed, response.idle {
      if idleness == .asked, response.stamp >= askedFrom { idleness = .granted }
    } else if idleness == .granted {
      idleness = .awake
    }
    if response.kind == .config, idleness == .awake { idleness = .mayAsk }
    guard response.kind == .renewed else { return }
    // The answer to a heartbeat has a stamp that no renewal had.
    confirmed = min(response.stamp, stamp)
    counted = response.count > 0 ? (response.stamp, response.unrenewed) : nil
  }

  mutating func endStream() {
    idleness = .awake
    counted = nil
  }

  /// The time of the stamp of a renewal or a heartbeat. Neither lies in the future.
  func time(of known: UInt64, at now: Instant) -> Instant {
    let newest: UInt64 = max(stamp, UInt64(clamping: now.nanoseconds))
    return Instant(nanoseconds: Int64(min(known, newest)))
  }

  /// The start of a new lease. An answer that came before the grant is older than the lease, or has extended it: had the lease
  /// ended, the answer would have stayed behind its ENDED.
  func start(of grant: borrowing QueueResponse, at now: Instant) -> Instant {
    guard let counted, !counted.unrenewed.contains(grant.tag) else {
      return time(of: grant.stamp, at: now)
    }
    return time(of: max(grant.stamp, counted.stamp), at: now)
  }
}
