public import Base
public import Ring

/// Tells which owners have fallen silent, and when to try a failover. Time decides only when to try: safety rests on the votes.
///
/// Membership plays no part: its suspicion takes seconds, and misses a node that runs but serves nothing. A silence counts from
/// the last heartbeat, so with the default of 4 s between regions, a cut of 2.7 s can make an idle owner's slots fail over.
public struct OwnerWatch: Sendable {
  private struct Owner {
    /// The owner's silence counts from here.
    var since: Instant
    var nextTry = Instant.zero
    var pauseMilliseconds = Limits.failoverRetryMilliseconds.lowerBound
  }
  private let own: NodeID
  private let usualTimeout: Interval
  /// The factor by which the timeout and the pauses grow while this node lacks processor time. It then hears its owners late,
  /// and a failover would add to its work.
  public var slowdown: Int64 = 1
  var timeout: Interval { Interval(nanoseconds: usualTimeout.nanoseconds * slowdown) }
  /// The owners of the slots that this node follows.
  private var owners: [NodeID: Owner] = [:]
  private var heard: [NodeID: Instant] = [:]
  /// The owners in other regions.
  private var far: Set<NodeID> = []
  private var lastTick = Instant.zero

  /// `timeout` 0: no owner ever counts as silent.
  public init(own: NodeID, timeout: Interval) {
    self.own = own
    usualTimeout = timeout
  }

  /// Watches the owners whose slots this node follows. An owner that is new among them gets the whole timeout.
  public mutating func receive(_ map: RingMap, at now: Instant) {
    var followed: [NodeID] = []
    for slot in 0..<UInt16(clamping: map.slotCount) where !followed.contains(map.owner(of: slot)) {
      if map.followerSlice(of: slot).contains(own) { followed.append(map.owner(of: slot)) }
    }
    far = Set(followed.filter { map.node($0)?.region != map.node(own)?.region })
    owners = Dictionary(
      uniqueKeysWithValues: followed.map { ($0, owners[$0] ?? Owner(since: now)) })
  }

  /// Notes a request of an owner, or the answer to it.
  public mutating func receiveWord(of owner: NodeID, at now: Instant) {
    heard[owner] = now
    if let since = owners[owner]?.since { owners[owner] = Owner(since: max(since, now)) }
  }

  /// Forgives the silence of all owners: this node could not hear them.
  public mutating func excuse(at now: Instant) {
    for id in owners.keys { owners[id] = Owner(since: now) }
  }

  /// Whether the owner has been silent for so many times the timeout.
  public func isSilent(_ owner: NodeID, at now: Instant, times: Int64 = 1) -> Bool {
    timeout.nanoseconds > 0 && !wasStalled(at: now)
      && owners[owner].map { (now - $0.since).nanoseconds / times >= timeout.nanoseconds } ?? false
  }

  /// Whether this node bears out another that finds the owner silent. Heartbeats between regions are up to a third of the timeout
  /// apart, and so are the followers' last words. Without that allowance the slots would fail over in several rounds.
  func confirmsSilence(of owner: NodeID, at now: Instant) -> Bool {
    guard far.contains(owner), let since = owners[owner]?.since else {
      return isSilent(owner, at: now)
    }
    return !wasStalled(at: now) && (now - since).nanoseconds >= timeout.nanoseconds / 3 * 2
  }

  /// The time by which the owner's silence exceeds the timeout.
  func overdue(_ owner: NodeID, at now: Instant) -> Interval {
    now - min(now, (owners[owner]?.since ?? now) + timeout)
  }

  /// Whether the owner has spoken after this time.
  public func isHeard(_ owner: NodeID, after time: Instant) -> Bool {
    heard[owner].map { $0 > time } ?? false
  }

  /// Returns the silent owners whose failover is to be tried, ascending.
  public mutating func receiveTick(at now: Instant) -> [NodeID] {
    if wasStalled(at: now) { excuse(at: now) }
    lastTick = now
    return owners.filter { isSilent($0.key, at: now) && $0.value.nextTry <= now }.keys.sorted()
  }

  /// Puts the next try off, for longer each time.
  public mutating func receiveTried(_ owner: NodeID, at now: Instant) {
    guard let pause = owners[owner]?.pauseMilliseconds else { return }
    owners[owner]!.nextTry = now + .milliseconds(pause * slowdown)
    owners[owner]!.pauseMilliseconds = min(2 * pause, Limits.failoverRetryMilliseconds.upperBound)
  }

  /// Whether this node has missed ticks for half the timeout, so that requests may wait unread.
  private func wasStalled(at now: Instant) -> Bool {
    (now - lastTick).nanoseconds > timeout.nanoseconds / 2
  }
}
