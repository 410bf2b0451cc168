internal import Base
internal import Json
internal import Trust
internal import TrustMessages

// Agents of peers. Each has a key in its peer's account from its first sign-in on; while that is revoked, it gets no token.
extension TokenEngine {
  /// The key and the rights of the agent that a verified assertion names.
  func guest(
    for token: ForeignToken, of tenant: String, in account: Account, id: RecordID, at now: Now
  ) throws(Fault) -> (KeyRecord, TrustRule) {
    guard let own = token.claims["tenant"]?.text, isOrgName(own),
      tenant == own + account.record.org,
      let agent = token.claims["sub"]?.text
    else { throw Fault(.unauthorized, "the token is not for an agent of tenant \(quoted(tenant))") }
    let guest = TrustGuest(tenant: tenant, agent: agent)
    for one in [TrustGuest(tenant: tenant), guest] where account.isRevoked(one) {
      throw Fault(.keyRevoked, "the guest \(quoted(one.name)) is revoked at this cluster")
    }
    var key = account.record(like: .guest(guest)) ?? KeyRecord(id, .guest(guest), at: now)
    let most = TrustLimits.guestsOfTenant
    if account.keys[key.id]?.isIdle(at: now) != false, account.keys.count >= most,
      account.keys.values.count(where: { $0.guest?.tenant == tenant && !$0.isIdle(at: now) })
        >= most
    {
      throw Fault(.quotaExceeded, "tenant \(tenant) has \(most) guests here")
    }
    key.lastUsed = now.wall
    let lists = ["publish", "read"].map { token.claims[$0]?.items.map { $0.text ?? "" } ?? [] }
    return (key, TrustRule(agent: agent, publish: lists[0], read: lists[1]))
  }

  /// `peer` empty: of all.
  func listGuests(of peer: String) throws(Fault) -> TrustGuests {
    let all = try (peer.isEmpty ? peerAccounts : [self.peer(peer).account]).flatMap(\.guests)
    return TrustGuests(guests: all.sorted { ($0.tenant, $0.agent) < ($1.tenant, $1.agent) })
  }

  /// Revokes a guest or all guests of a tenant, also before their first sign-in; or admits them again.
  func setGuest(_ asked: TrustGuest, _ caller: Caller, entropy: [UInt8], at now: Now) throws(Fault)
    -> Decision
  {
    guard let home = QualifiedName(asked.tenant), isOrgName(home.name),
      asked.agent.utf8.count <= Limits.identityBytes
    else {
      throw Fault(.badRequest, "a guest is named tenant/agent@cluster, or tenant@cluster")
    }
    let account = try peer(home.cluster).account
    let role = TrustRecord.Kind.guest(TrustGuest(tenant: asked.tenant, agent: asked.agent))
    let own = account.record(like: role)
    let meant =
      asked.agent.isEmpty
      ? account.keys.values.filter { $0.guest?.tenant == asked.tenant }.sorted { $0.id < $1.id }
      : [own].compactMap(\.self)
    var shown = asked
    shown.lastSeenUnixNs = meant.compactMap(\.lastUsed).max()?.nanoseconds ?? 0
    let answer = TrustAnswer.Kind.guests(TrustGuests(guests: [shown]))
    var change = Change(answer)
    if asked.revoked {
      // An operator's order is never refused for lack of space.
      let key = own ?? KeyRecord(recordID(entropy, at: 0), role, at: now)
      if key.revoked == nil { change.revoke(key, of: account.record.id, at: now) }
      // A tenant's agents only lose their keys: admitting it admits those that were not revoked by name.
      for other in meant where other.id != key.id && other.revoked == nil {
        change.revoke(other.withoutGuest, of: account.record.id, at: now)
      }
    } else {
      if !asked.agent.isEmpty, account.isRevoked(TrustGuest(tenant: asked.tenant)) {
        throw Fault(.conflict, "all of \(asked.tenant) is revoked: admit that first")
      }
      guard let own, own.revoked != nil else {
        throw Fault(.notFound, "\(asked.name) is not revoked")
      }
      change.revoke(own.withoutGuest, of: account.record.id, at: now)
    }
    if change.mutations.isEmpty { return .trust(answer) }
    change.effects.append(audit(asked.revoked ? "guest.revoke" : "guest.admit", caller, asked.name))
    return .change(change)
  }
}

extension Account {
  fileprivate func isRevoked(_ guest: TrustGuest) -> Bool {
    record(like: .guest(guest))?.revoked != nil
  }

  /// The action that repeats a guest's revocation after a restore; nil: the backup has it, or the admission that followed.
  func revocation(ofGuest name: String, by key: RecordID) -> TokenAction? {
    guard keys[key]?.revoked == nil, var guest = TrustGuest(name: name), !isRevoked(guest) else {
      return nil
    }
    guest.revoked = true
    return .trust(.setGuest(guest))
  }

  /// In no order.
  var guests: [TrustGuest] {
    keys.values.compactMap { key in
      key.guest.map {
        TrustGuest(
          tenant: $0.tenant, agent: $0.agent, revoked: key.revoked != nil,
          lastSeenUnixNs: key.lastUsed?.nanoseconds ?? 0)
      }
    }
  }
}
