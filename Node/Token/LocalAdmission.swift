public import Base

/// Decides whether a node's copies of the revocation logs can stand in for a tenant's owner when a stream opens.
///
/// A log lists what has ended, not what exists, and an owner drops old revoked keys. So the logs speak only for a key that was
/// active during this run of the node: its token was issued since the start, or its owner has confirmed it.
///
/// The owner is still asked, and its refusal closes the stream. So a key that a restore has lost, or whose revocation has not
/// arrived, works for one round trip, or until a partition heals. During a partition only each key's budget of streams applies,
/// and quotas stay as they were.
public struct LocalAdmission: Sendable {
  /// The time that a slot's new owner gets to list the slot's revocations in its log.
  public static let arrival = Interval.seconds(3)
  /// The time for which a tenant's streams wait for their owner after it has refused one for the tenant's rate limit.
  static let throttling = Interval.seconds(60)
  /// Keys with a verdict, and throttled tenants. Beyond that all are forgotten, and earlier tokens have to be confirmed again.
  static let mostEntries = 100_000

  /// The owner of each slot.
  private var owners: [NodeID] = []
  /// By owner, the slots whose revocations have not been read there, each with the time from which its log lists them.
  private var unread: [NodeID: [UInt16: Instant]] = [:]
  /// The owners' last verdicts; true: the key is active.
  private var verdicts: [RecordAddress: Bool] = [:]
  private var throttledUntil: [TenantID: Instant] = [:]
  /// Wall clock. A token that was issued before this time requires a verdict.
  private var since: Instant

  public init(startedAt wall: Instant) { since = wall }

  /// Corrects a start that was noted by a clock that was behind.
  public mutating func advanceStart(to wall: Instant) { since = max(since, wall) }

  // MARK: the logs

  /// Takes the owner of each slot.
  public mutating func receive(owners next: [NodeID], at now: Instant) {
    for (index, owner) in next.enumerated() {
      let last = index < owners.count ? owners[index] : nil
      if last == owner { continue }
      if let last { unread[last]?[UInt16(index)] = nil }
      unread[owner, default: [:]][UInt16(index)] = now + Self.arrival
    }
    owners = next
  }

  /// Whether a read of the node's log would cover further slots.
  public func needsLog(of node: NodeID, at now: Instant) -> Bool {
    unread[node]?.values.contains { $0 <= now } ?? false
  }

  /// Notes that a read which began at `asked` has reached the end of the node's log.
  public mutating func receiveLog(of node: NodeID, askedAt asked: Instant) {
    unread[node] = unread[node]?.filter { $0.value > asked }
  }

  // MARK: keys

  /// Takes an owner's answer on a key; `refusal` nil: the key is active.
  public mutating func receiveVerdict(on claims: TokenClaims, refusal: FaultCode?, at now: Now) {
    if refusal == .unavailable { return }
    if verdicts.count + throttledUntil.count >= Self.mostEntries {
      verdicts = [:]
      throttledUntil = [:]
      since = now.wall
    }
    if refusal == .rateLimited { throttledUntil[claims.tenant] = now.monotonic + Self.throttling }
    // Only an active key is charged.
    verdicts[Self.key(claims)] = refusal == nil || refusal == .rateLimited
  }

  /// Whether the logs would have named the token's key or tenant, had it ended before their last read. The caller looks them up.
  /// Agents of peer clusters are left to their owner.
  public func covers(_ claims: TokenClaims, homes: AccountHomes = AccountHomes(), at now: Now)
    -> Bool
  {
    let slot = homes.slot(of: claims.tenant)
    guard Int(slot) < owners.count, unread[owners[Int(slot)]]?[slot] == nil,
      !claims.principal.isOfPeer, now.wall < .zero + .seconds(claims.expiresAt)
    else { return false }
    return verdicts[Self.key(claims)] ?? (claims.issued >= since)
  }

  /// Whether the tenant has lately opened streams faster than its limit, which only its owner can enforce.
  public func isThrottled(_ tenant: TenantID, at now: Instant) -> Bool {
    throttledUntil[tenant].map { now < $0 } ?? false
  }

  private static func key(_ claims: TokenClaims) -> RecordAddress {
    RecordAddress(tenant: claims.tenant, record: claims.key)
  }
}
