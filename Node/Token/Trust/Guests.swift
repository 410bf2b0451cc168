internal import Base
internal import Json
internal import Trust
internal import TrustMessages

/// The agents of one peer. Each has a key in the peer's account from its first sign-in on.
/// While that is revoked, it gets no token.
struct Guests {
  private struct Entry {
    var key: RecordID
    var isRevoked: Bool
  }
  /// By `tenant@cluster` and agent; the empty name stands for the whole tenant. The account has each key's last use.
  private var entries: [String: [[UInt8]: Entry]] = [:]

  // MARK: state

  /// Of two keys of one guest, the one that is not revoked has precedence.
  mutating func put(_ record: KeyRecord) {
    guard let guest = record.guest, record.revoked == nil || self[guest] == nil else { return }
    self[guest] = Entry(key: record.id, isRevoked: record.revoked != nil)
  }

  mutating func drop(_ record: KeyRecord) {
    if let guest = record.guest, self[guest]?.key == record.id { self[guest] = nil }
  }

  private subscript(guest: TrustGuest) -> Entry? {
    get { entries[guest.tenant]?[Array(guest.agent.utf8)] }
    set {
      entries[guest.tenant, default: [:]][Array(guest.agent.utf8)] = newValue
      if entries[guest.tenant]?.isEmpty == true { entries[guest.tenant] = nil }
    }
  }

  func isRevoked(_ guest: TrustGuest) -> Bool { self[guest]?.isRevoked == true }

  private func key(of guest: TrustGuest, in account: Account) -> KeyRecord? {
    self[guest].flatMap { account.keys[$0.key] }
  }

  /// In no order.
  private func keys(of tenant: String, in account: Account) -> [KeyRecord] {
    entries[tenant]?.values.compactMap { account.keys[$0.key] } ?? []
  }

  /// In no order.
  func all(in account: Account) -> [TrustGuest] {
    entries.keys.flatMap { keys(of: $0, in: account) }.compactMap { key in
      key.guest.map {
        TrustGuest(
          tenant: $0.tenant, agent: $0.agent, revoked: key.revoked != nil,
          lastSeenUnixNs: key.lastUsed?.nanoseconds ?? 0)
      }
    }
  }

  /// The revoked tenants and then the revoked agents of the others, as their own cluster names them.
  var revokedNames: [String] {
    var tenants: [String] = []
    var agents: [String] = []
    for (tenant, guests) in entries {
      guard let name = QualifiedName(tenant)?.name else { continue }
      if guests[[]]?.isRevoked == true {
        tenants.append(name)
        continue
      }
      for (agent, entry) in guests where entry.isRevoked {
        agents.append(name + "/" + String(decoding: agent, as: UTF8.self))
      }
    }
    return Array((tenants.sorted() + agents.sorted()).prefix(TrustLimits.reportedRevocations))
  }

  // MARK: decisions

  /// The key and the rights of the agent that a verified assertion names.
  func guest(
    for token: ForeignToken, of tenant: String, in account: Account, id: RecordID, at now: Now
  ) throws(Fault) -> (KeyRecord, TrustRule) {
    guard let own = token.claims["tenant"]?.text, isOrgName(own),
      tenant == own + account.record.org,
      let agent = token.claims["sub"]?.text
    else { throw Fault(.unauthorized, "the token is not for an agent of tenant \(quoted(tenant))") }
    let guest = TrustGuest(tenant: tenant, agent: agent)
    for one in [TrustGuest(tenant: tenant), guest] where isRevoked(one) {
      throw Fault(.keyRevoked, "the guest \(quoted(one.name)) is revoked at this cluster")
    }
    var key = key(of: guest, in: account) ?? KeyRecord(id, .guest(guest), at: now)
    let most = TrustLimits.guestsOfTenant
    if account.keys[key.id]?.isIdle(at: now) != false, entries[tenant]?.count ?? 0 >= most,
      keys(of: tenant, in: account).count(where: { !$0.isIdle(at: now) }) >= most
    {
      throw Fault(.quotaExceeded, "tenant \(tenant) has \(most) guests here")
    }
    key.lastUsed = now.wall
    let lists = ["publish", "read"].map { token.claims[$0]?.items.map { $0.text ?? "" } ?? [] }
    return (key, TrustRule(agent: agent, publish: lists[0], read: lists[1]))
  }

  /// Revokes a guest or all guests of a tenant, also before their first sign-in; or admits them again.
  func set(
    _ asked: TrustGuest, in account: Account, _ caller: Caller, entropy: [UInt8], at now: Now
  ) throws(Fault)
    -> Decision
  {
    let role = TrustRecord.Kind.guest(TrustGuest(tenant: asked.tenant, agent: asked.agent))
    let own = key(of: asked, in: account)
    let meant =
      asked.agent.isEmpty
      ? keys(of: asked.tenant, in: account).sorted { $0.id < $1.id }
      : [own].compactMap(\.self)
    var shown = asked
    shown.lastSeenUnixNs = meant.compactMap(\.lastUsed).max()?.nanoseconds ?? 0
    shown.wasRevoked = isRevoked(asked) || isRevoked(TrustGuest(tenant: asked.tenant))
    let answer = TrustAnswer.Kind.guests(TrustGuests(guests: [shown]))
    var change = Change(answer)
    if asked.revoked {
      // An operator's order is never refused for lack of space.
      let key = own ?? KeyRecord(RecordID(entropy, at: 0), role, at: now)
      if key.revoked == nil { change.revoke(key, of: account.record.id, at: now) }
      // A tenant's agents only lose their keys: admitting it admits those that were not revoked by name.
      for other in meant where other.id != key.id && other.revoked == nil {
        change.revoke(other.withoutGuest, of: account.record.id, at: now)
      }
    } else {
      if !asked.agent.isEmpty, isRevoked(TrustGuest(tenant: asked.tenant)) {
        throw Fault(.conflict, "all of \(asked.tenant) is revoked: admit that first")
      }
      guard let own, own.revoked != nil else {
        throw Fault(.notFound, "\(asked.name) is not revoked")
      }
      change.revoke(own.withoutGuest, of: account.record.id, at: now)
    }
    if change.mutations.isEmpty { return .trust(answer) }
    change.effects.append(caller.audit(asked.revoked ? "guest.revoke" : "guest.admit", asked.name))
    return .change(change)
  }

  /// Ends the tokens of a tenant's guests (nil: of all), which may sign in again.
  func revokeTokens(of tenant: String?, in account: Account, into change: inout Change, at now: Now)
  {
    let meant = (tenant.map { [$0] } ?? Array(entries.keys)).flatMap { keys(of: $0, in: account) }
    for key in meant.sorted(by: { $0.id < $1.id }) where key.revoked == nil {
      change.revoke(key.withoutGuest, of: account.record.id, at: now)
    }
  }

  /// The action that repeats a guest's revocation after a restore; nil: the backup has it.
  func revocation(of name: String) -> TokenAction? {
    guard var guest = TrustGuest(name: name), !isRevoked(guest) else { return nil }
    guest.revoked = true
    return .trust(.setGuest(guest))
  }
}
