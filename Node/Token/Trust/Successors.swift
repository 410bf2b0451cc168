internal import Base
internal import Digest
internal import Json
internal import Trust
internal import TrustMessages

/// The tenants of one peer that have the name of an earlier tenant. Grants and exports go by that name, so a successor gets no
/// token before all that its predecessors had is withdrawn:
///
/// 1. Its first sign-in stores it, and withdraws what the peer's account has (`Peer.meet`).
/// 2. The host has every node withdraw the grants (`withdrawGrants`).
/// 3. The host has it admitted (`admit`). Until then, each of its sign-ins starts again at 2.
///
/// That sign-in also cancels the jobs from before the successor's creation. Grants and exports that were first made after its
/// creation are preserved. Until the sign-in, the successor can find the exports that name its predecessor. A predecessor's
/// agents stay in channels' rosters, and changing their role would grant the channel to the name again. If this cluster learns
/// of a successor late, after an upgrade or a restore, that tenant loses the channels that it joined in its first six minutes.
struct Successors {
  /// In an assertion: when the tenant was created, in milliseconds since 1970; 0 for the first of its name.
  /// Version 0.2.0 sends none.
  static let claim = "tenant_created_ms"
  /// How long a deleted tenant's assertions, and the tokens that are made from them, can be valid here.
  static let overlap = Interval.seconds(TrustLimits.guestSeconds + TrustLimits.clockSeconds)

  /// The latest of each name, by `tenant@cluster`.
  private var records: [String: KeyRecord] = [:]

  mutating func put(_ record: KeyRecord) {
    if let successor = record.successor { records[successor.tenant] = record }
  }

  mutating func drop(_ record: KeyRecord) {
    if let successor = record.successor { records[successor.tenant] = nil }
  }

  subscript(tenant: String) -> KeyRecord? { records[tenant] }

  /// The tenant of a verified assertion, if it is a successor that is not admitted. Throws `unauthorized` for a predecessor.
  /// `skew`: the seconds by which the peer's clock is ahead.
  func waiting(_ token: ForeignToken, of tenant: String, skew: Int64, at now: Now) throws(Fault)
    -> TrustSuccessor?
  {
    let record = records[tenant]
    let known = record?.successor ?? TrustSuccessor(isAdmitted: true)
    let isRecent = record.map { now.wall - $0.created < Self.overlap } ?? false
    let deleted = Fault(.unauthorized, "the token is of a deleted tenant \(tenant)")
    let created = token.claims[Self.claim]?.whole
    if created == nil, isRecent, token.claims["nbf"]?.whole ?? 0 <= known.createdUnixMs / 1_000 {
      throw deleted
    }
    guard let created, created != known.createdUnixMs else { return known.isAdmitted ? nil : known }
    guard (0...Int64.max / 2_000_000).contains(created) else {
      throw Fault(.unauthorized, "the token's claim \(Self.claim) is no time")
    }
    if created < known.createdUnixMs, isRecent { throw deleted }
    // An earlier time after the overlap is of a peer that was restored or rebuilt: all so far was another tenant's.
    var cutoff = now.wall
    if created > known.createdUnixMs {
      let ahead = max(-TrustLimits.guestSeconds, min(skew, TrustLimits.clockSeconds))
      cutoff = min(cutoff, Instant(nanoseconds: created * 1_000_000) + .seconds(-ahead))
    }
    return TrustSuccessor(
      tenant: tenant, createdUnixMs: created,
      cutoffUnixNs: max(cutoff.nanoseconds, known.cutoffUnixNs))
  }

  /// Does nothing if a later tenant has taken the name meanwhile.
  func admit(_ successor: TrustSuccessor, of peer: TenantID) -> Decision {
    guard var record = records[successor.tenant], record.successor == successor else {
      return .trust(.done(false))
    }
    var admitted = successor
    admitted.isAdmitted = true
    record.role = .successor(admitted)
    return .change(Change(mutations: [.putKey(peer, record)], reply: .trust(.done(true))))
  }
}

extension TrustSuccessor {
  var cutoff: Instant { Instant(nanoseconds: cutoffUnixNs) }

  /// Drops the grants and pending joins of its predecessors in the accounts of this node.
  func withdrawGrants(in accounts: Accounts, _ caller: Caller) -> Decision {
    var change = Change(mutations: [])
    // A predecessor could still join with its last token, and the successor has had none.
    let inherited = accounts.grants(to: TenantID(org: accountName(of: tenant))).filter {
      $0.grant.org == tenant
        && $0.grant.created < ($0.grant.joined ? cutoff + Successors.overlap : cutoff)
    }
    for (owner, grant) in inherited {
      let name = accounts[owner]?.channels[grant.channel]?.record.name ?? ""
      change.mutations +=
        accounts[owner]?.pendingJoins(of: grant).map { .dropJoin(owner, $0.id) } ?? []
      change.mutations.append(.dropGrant(owner, grant.channel, grant.tenant))
      change.effects += grant.withdrawal(by: owner)
      change.effects.append(caller.audit("channel.revoke", "\(name) from \(tenant)"))
    }
    change.reply = .grantsDropped(inherited.count)
    return inherited.isEmpty ? .answer(.grantsDropped(0)) : .change(change)
  }
}
