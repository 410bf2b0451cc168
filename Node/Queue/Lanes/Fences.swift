import Base
import ChannelMessages

/// A lane's record of one caller's fences.
struct CallerFence {
  /// The newest fence of this load that the caller has repeated, and the newest that it was sent.
  fileprivate var repeated: QueueFence?
  fileprivate var issued: QueueFence?
}

/// Issues the fences of one load of a lane, and decides which leases they allow (docs/internals/regions.md).
///
/// A lease is granted or extended only if the call's caller has repeated a fence that was issued in this load, is within its
/// life, and allows a lease as long as this worker's. The caller's own lease would not do: a delayed request renews it, and a
/// new owner lets it last in full.
///
/// A fence also has the end of the log and its `history`, by which a lane notices that it has lost entries. A rollback without
/// a gap goes unnoticed if it returns to a state after the caller's last fence, or if the log grows past that fence and gets
/// another owner before any caller has revealed the loss. A call can then repeat an attempt. It can have two holders only if
/// the lane is back within a worker's lease.
struct Fences {
  /// The life of a fence, unless its caller has the long lease of a large transfer. It is part of the protocol.
  private static let lifeMilliseconds: UInt64 = 6_000
  /// Names the lane's log for as long as it has lost no entry; 0: the log is empty.
  private(set) var history: UInt64 = 0
  /// The longest lease of the lane's workers.
  var leaseMilliseconds: UInt32 = 0
  private let owner: UInt64
  /// The end of the log as it was loaded.
  private var loadedEnd: UInt64 = 1
  private let fault: QueueFault?

  init(random: UInt64, fault: QueueFault?) {
    owner = random | 1
    self.fault = fault
  }

  // MARK: lost entries

  mutating func replay(_ terms: QueueTerms) { history = terms.history }

  /// Ends the replay. Returns whether a new history begins, as the log is empty or ends in a gap.
  mutating func begin(replayedEnd: UInt64, next: UInt64) -> Bool {
    loadedEnd = next
    guard history == 0 || next != replayedEnd else { return false }
    history = owner
    return true
  }

  /// Whether the log may lack leases that were granted under this fence.
  func hasLostEntries(since fence: QueueFence) -> Bool {
    fence.owner != owner && (fence.history != history || fence.sequence > loadedEnd)
      && fault != .lostLaneTrusted
  }

  /// Takes a fence that has revealed lost entries. Returns whether a new history begins: the log will grow past that fence, and
  /// a later load must still notice the loss.
  mutating func noteLoss(shownBy fence: QueueFence) -> Bool {
    fence.history == history && exchange(&history, with: owner) != owner
  }

  // MARK: callers

  /// Returns a new fence unless the caller has repeated a current one. It must be sent only once `log` is committed.
  func issue(to caller: CallerLeases.Lease, _ log: QueueLog, at now: Instant) -> QueueFence? {
    if isCurrent(caller.fence.repeated, at: now) { return nil }
    caller.fence.issued = QueueFence(
      owner: owner, stamp: UInt64(clamping: now.nanoseconds), leaseMs: leaseMilliseconds,
      history: history, sequence: log.next)
    return caller.fence.issued
  }

  /// Whether the caller has no current fence to repeat.
  func isDue(_ caller: CallerLeases.Lease, at now: Instant) -> Bool {
    !isCurrent(caller.fence.repeated, at: now) && !isCurrent(caller.fence.issued, at: now)
  }

  /// Takes a repeated fence. Returns whether it replaces the caller's last one.
  func receive(_ fence: QueueFence, from caller: CallerLeases.Lease, at now: Instant) -> Bool {
    guard fence.owner == owner, fence != caller.fence.repeated,
      fence.stamp <= now.nanoseconds, fence.stamp >= caller.fence.repeated?.stamp ?? 0
    else { return false }
    caller.fence.repeated = fence
    if fault == .fenceAgesFromReceipt { caller.fence.repeated?.stamp = UInt64(now.nanoseconds) }
    return true
  }

  /// Whether a lease of this length on one of the caller's calls may be granted or extended.
  func allow(_ milliseconds: UInt32, for caller: CallerLeases.Lease, at now: Instant) -> Bool {
    guard let fence = caller.fence.repeated else { return fault == .newOwnerUnfenced }
    let isBulk = caller.milliseconds > Limits.queueCallerLeaseMilliseconds
    let life = isBulk ? caller.milliseconds : min(caller.milliseconds, Self.lifeMilliseconds)
    return age(of: fence, at: now) < .milliseconds(Int64(life))
      && (milliseconds <= fence.leaseMs || fault == .fenceAllowsAnyLease)
  }

  private func isCurrent(_ fence: QueueFence?, at now: Instant) -> Bool {
    guard let fence, fence.leaseMs >= leaseMilliseconds else { return false }
    return age(of: fence, at: now) <= .milliseconds(Limits.laneFenceMilliseconds)
  }

  private func age(of fence: QueueFence, at now: Instant) -> Interval {
    now - Instant(nanoseconds: Int64(fence.stamp))
  }
}
