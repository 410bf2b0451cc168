internal import Base

// A guest's join request grants its tenant the channel at once, so that the joiner can subscribe before its Welcome comes.
// That grant is provisional until a request of the tenant is answered, and ends with the last request that is not.
// The rows have no field for this: a grant is provisional while it has the creation time of a pending request.

extension Account {
  /// The pending requests of a grant's tenant for its channel, oldest first.
  fileprivate func pendingJoins(of grant: GrantRecord) -> [JoinRecord] {
    (waiting[grant.channel] ?? []).compactMap { joins[$0] }.filter { $0.joiner == grant.tenant }
  }

  /// The grant, changed so that it outlasts the pending requests; nil: it does already.
  func confirming(_ grant: GrantRecord) -> GrantRecord? {
    let times = Set(pendingJoins(of: grant).map(\.created))
    guard grant.joined, times.contains(grant.created) else { return nil }
    var confirmed = grant
    while times.contains(confirmed.created) {
      confirmed.created = confirmed.created + Interval(nanoseconds: 1)
    }
    return confirmed
  }
}

extension TokenEngine {
  /// Revokes the provisional grant of a request that expires, or passes it to a request that still waits.
  func releaseGrant(of join: JoinRecord, owner: TenantID, into sweep: inout Sweep, at now: Now) {
    guard let account = accounts[owner], let channel = account.channels[join.channel],
      var grant = channel.grants[join.joiner], grant.joined, grant.created == join.created
    else { return }
    let pending = account.pendingJoins(of: grant)
    // An older node stores a Welcome without confirming the grant.
    let isAnswered = account.joins.values.contains {
      $0.status == .completed && $0.channel == join.channel && $0.joiner == join.joiner
        && $0.created >= grant.created
    }
    if isAnswered { return }
    if let next = pending.first(where: { !lapsed($0, at: now) }) {
      grant.created = next.created
      sweep.mutations.append(.putGrant(owner, grant))
      return
    }
    sweep.mutations.append(.dropGrant(owner, join.channel, join.joiner))
    sweep.effects += [
      .grantRevoked(join.channel, join.joiner),
      .audit(
        action: "channel.revoke", actor: "node", subject: "\(channel.record.name) from \(grant.org)"
      ),
    ]
  }
}
