import Base
import ChannelMessages

/// Repeats a lane's fences, and knows from them until when a worker may hold a call of this caller.
///
/// A fence was issued before it was received. The lane honours it for `life`, and a worker's lease that begins in
/// that time is at most as long as the fence says.
struct RepeatedFences {
  private typealias Received = (fence: QueueFence, at: Instant)

  /// The newest fence, unless it has been repeated on the present stream.
  private var pending: Received?
  private var repeated: Received?
  private var hasRepeatedOnStream = false
  /// The lease that the caller has last asked for, and the longest one of a worker that it has allowed, in milliseconds.
  private var callerLease = Limits.queueCallerLeaseMilliseconds
  private var workerLease: UInt64 = 0
  /// The stamp of the request that has shortened the caller's lease, until the lane confirms it.
  private var shortenedAt: UInt64?
  /// The end of grants and renewals by the load that has issued `repeated`, and by all earlier loads of the lane.
  private var grantsUntil = Instant.zero
  private var earlierGrantsUntil = Instant.zero

  private var life: UInt64 {
    callerLease > Limits.queueCallerLeaseMilliseconds ? callerLease : CallerLimits.fenceMilliseconds
  }

  /// Clocks may differ in rate by a sixteenth, and a worker notices the end of a lease only at a tick.
  private static func withMargin(_ milliseconds: UInt64) -> Interval {
    .milliseconds(Int64(milliseconds + milliseconds / 16) + 2 * Limits.queueTickMilliseconds)
  }

  /// From then on no worker holds a call of this caller, unless the caller repeats another fence.
  var heldUntil: Instant { max(grantsUntil, earlierGrantsUntil) + Self.withMargin(workerLease) }

  /// The same for a call that the present load does not have, and so does not renew.
  func heldUntil(ofCallDroppedAt now: Instant) -> Instant {
    let isOfNewLoad = pending.map { $0.fence.owner != repeated?.fence.owner } ?? false
    return max(now, earlierGrantsUntil, isOfNewLoad ? grantsUntil : now)
      + Self.withMargin(workerLease)
  }

  var last: QueueFence? { repeated?.fence }

  func allowsGrants(after time: Instant) -> Bool { max(grantsUntil, earlierGrantsUntil) > time }

  /// Whether the lane may be holding calls back until it hears the newest fence.
  func isUrgent(at now: Instant) -> Bool {
    guard let fence = pending?.fence else { return false }
    guard let repeated, hasRepeatedOnStream else { return true }
    return fence.owner != repeated.fence.owner || fence.leaseMs > repeated.fence.leaseMs
      || now - repeated.at > CallerLimits.staleFence
  }

  mutating func receiveOpened() {
    pending = pending ?? repeated
    hasRepeatedOnStream = false
    shortenedAt = nil
  }

  mutating func receive(_ response: QueueResponse, at now: Instant) {
    if let fence = response.fence { pending = (fence, now) }
    guard response.kind == .renewed, let stamp = shortenedAt, response.stamp >= stamp,
      hasRepeatedOnStream, (pending ?? repeated)?.fence.owner == repeated?.fence.owner
    else { return }
    shortenedAt = nil
    grantsUntil = min(grantsUntil, now + Self.withMargin(life))
  }

  /// Puts the newest fence into one of the requests that are about to leave.
  mutating func attach(to requests: inout [QueueRequest]) {
    // A fence ahead of the cancellation of a call that has moved would let the lane start that call.
    let lastCancel = requests.lastIndex { $0.kind == .cancel } ?? -1
    for index in requests.indices {
      let kind = requests[index].kind
      if kind == .open || kind == .renew { noteLease(of: requests[index]) }
      if kind == .submit || kind == .renew, index > lastCancel, let newest = pending.take() {
        requests[index].fence = newest.fence
        noteRepeated(newest)
      }
      if let repeated { grantsUntil = max(grantsUntil, repeated.at + Self.withMargin(life)) }
    }
  }

  private mutating func noteLease(of request: QueueRequest) {
    if request.milliseconds == callerLease { return }
    shortenedAt = request.milliseconds < callerLease ? request.stamp : nil
    callerLease = request.milliseconds
  }

  private mutating func noteRepeated(_ newest: Received) {
    if newest.fence.owner != repeated?.fence.owner {
      earlierGrantsUntil = max(earlierGrantsUntil, exchange(&grantsUntil, with: .zero))
    }
    repeated = newest
    hasRepeatedOnStream = true
    workerLease = max(workerLease, UInt64(newest.fence.leaseMs))
  }
}
