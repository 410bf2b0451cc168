internal import Base
internal import Digest
internal import Trust
internal import TrustMessages

extension TokenEngine {
  /// Refuses at the door: who is not known, who asks too often. Counts the call.
  mutating func admit(_ request: TokenRequest, at now: Now) throws(Fault) {
    let peer: String
    switch request.caller {
    case .proven(let proven): return try chargeHost(of: request, by: proven.principal, at: now)
    case .foreign(let text, let from):
      let verified: VerifiedToken?
      do throws(Fault) {
        verified = try verify(text, for: request.action, at: now)
      } catch {
        // Agents wait these two out, and neither is a guess at a credential.
        if [.unavailable, .tokenExpired].contains(error.code) { throw error }
        throw countFailure(error, of: from, at: now)
      }
      if let verified { try charge(verified, for: request.action, at: now) }
      return
    case .admin:
      // The node asks this for each stream that opens with a JWT.
      guard case .checkPrincipal(let principal) = request.action else { return }
      return try charge(.stream, to: principal, at: now)
    case .bearer(_, let from), .redacted(let from): peer = from
    }
    let principal: Principal
    do throws(Fault) {
      guard let known = try caller(request.caller, at: now).principal else { return }
      principal = known
    } catch {
      throw countFailure(error, of: peer, at: now)
    }
    let account = principal.account
    guard accounts[account]?.keys[principal.key] != nil else { return }
    accounts[account]!.keys[principal.key]!.lastUsed = now.wall
    let admitted =
      request.action.isPoll
      ? accounts[account]!.keys[principal.key]!.polls.take(
        at: now.monotonic, perSecond: settings.pollsPerSecond, burst: settings.pollsBurst)
      : accounts[account]!.keys[principal.key]!.calls.take(
        at: now.monotonic, perSecond: settings.callsPerSecond, burst: settings.callsBurst)
    if !admitted { throw Fault(.rateLimited, "more calls of this key than its budget") }
    try charge(request.action.isPoll ? .poll : .request, to: principal, at: now)
    try chargeHost(of: request, by: principal, at: now)
  }

  /// Returns the refusal for a failed authentication.
  private mutating func countFailure(_ fault: Fault, of peer: String, at now: Now) -> Fault {
    if settings.expectsStrangers || failures.count(peer, at: now.monotonic) { return fault }
    // The agent library tells this from a key's budget by its text.
    return Fault(.rateLimited, ReleasedTexts.failedAuthentications, reason: .failedAuthentications)
  }

  /// Counts the call of a peer's agent against the tenant that it is about, if that has let its tenant in.
  private mutating func chargeHost(of request: TokenRequest, by principal: Principal, at now: Now)
    throws(Fault)
  {
    guard principal.isOfPeer, case .tenant(let host) = request.subject,
      accounts.granted[principal.tenant]?.values.contains(host) == true
    else { return }
    try charge(request.action.isPoll ? .poll : .request, to: host, at: now)
  }

  func caller(_ caller: TokenCaller, at now: Now) throws(Fault) -> Caller {
    switch caller {
    case .admin(let actor): return Caller(principal: nil, scopes: .all, actor: actor)
    case .bearer(let text, let peer):
      var known: Caller = try identify(text, wall: now.wall)
      known.actor = AuditActor.adding("address", peer, to: known.actor)
      return known
    case .foreign: throw Fault(.unauthorized)
    case .proven(let proven):
      let own = proven.principal
      return Caller(
        principal: own, scopes: proven.scopes, viaToken: proven.viaToken,
        actor: Caller.actor(own, proven.binding),
        isOverQuota: proven.isOverQuota, binding: proven.binding, terms: proven.terms,
        standing: proven.statedStanding)
    case .redacted:
      guard let (account, key) = onlyKey() else {
        throw Fault(.unauthorized, "a hidden key works on a node with one tenant only")
      }
      try account.record.check(key, wall: now.wall)
      return self.caller(account.record, key)
    }
  }

  /// Describes a caller to another node. Older nodes cannot read terms or a standing.
  func prove(_ caller: Caller, withTerms: Bool, withStanding: Bool = false, at now: Now)
    throws(Fault) -> Decision
  {
    guard let principal = caller.principal else {
      throw Fault(.badRequest, "an operator has no key")
    }
    let proven = ProvenCaller(
      principal: principal, scopes: caller.scopes, viaToken: caller.viaToken,
      isOverQuota: isOverQuota(principal.account, wall: now.wall), binding: caller.binding,
      terms: withTerms ? caller.terms : nil, statedStanding: withStanding ? caller.standing : nil)
    return .answer(.proven(proven))
  }

  /// The oldest unrevoked key of the only tenant.
  func onlyKey() -> (account: Account, key: KeyRecord)? {
    let alive = accounts.byID.values.lazy.filter {
      $0.record.state != .deleted && $0.record.isTenant
    }.prefix(2)
    guard let account = alive.first, alive.count == 1 else { return nil }
    let keys = account.keys.values.filter { $0.revoked == nil && $0.isApiKey }
    return keys.min { ($0.created, $0.id) < ($1.created, $1.id) }.map { (account, $0) }
  }

  /// An API key or a JWT of ours: who it is, and that key and tenant are active.
  func identify(_ text: String, wall: Instant) throws(Fault) -> Caller {
    if text.isEmpty { throw Fault(.unauthorized) }
    if text.utf8.starts(with: Credential.Kind.apiKey.rawValue.utf8) {
      guard let credential = Credential(.apiKey, text),
        let account = accounts[credential.address.tenant],
        let key = account.keys[credential.address.record], key.isApiKey,
        credential.matches(key.digest)
      else { throw Fault(.unauthorized, "unknown API key") }
      try account.record.check(key, wall: wall)
      return caller(account.record, key)
    }
    let claims = try JWT.verify(
      text, keys: signingKeys, wall: wall, allowance: settings.clockAllowanceSeconds)
    guard let account = accounts[claims.tenant], account.record.org == accountName(of: claims.org),
      let key = account.keys[claims.key], key.isApiKey == (claims.session == nil)
    else { throw Fault(.unauthorized, "the token's key is gone") }
    try account.record.check(key, wall: wall)
    let binding = key.isApiKey ? key.binding : claims.binding
    let expires = min(
      Instant(nanoseconds: claims.expiresAt * 1_000_000_000), key.expires ?? .distantFuture)
    return Caller(
      principal: claims.principal, scopes: claims.scopes.intersection(key.scopes), viaToken: true,
      actor: Caller.actor(claims.principal, binding), binding: binding,
      terms: CallerTerms(expires: expires, recreated: account.record.recreated), key: key,
      standing: claims.standing)
  }

  private func caller(_ tenant: TenantRecord, _ key: KeyRecord) -> Caller {
    let principal = Principal(tenant: tenant.id, org: tenant.org, key: key.id)
    return Caller(
      principal: principal, scopes: key.scopes, actor: Caller.actor(principal, key.binding),
      binding: key.binding, terms: CallerTerms(expires: key.expires, recreated: tenant.recreated),
      key: key)
  }

  /// The account an action is about: the one an operator names, or the caller's own.
  func subject(_ org: String?, _ caller: Caller) throws(Fault) -> Account {
    if let own = caller.principal {
      guard org == nil || org == own.org else { throw Fault(.forbidden) }
      return try account(own.tenant)
    }
    guard let org else { throw Fault(.badRequest, "a tenant must be named") }
    return try account(named: org)
  }

  /// A tenant that is not deleted.
  func account(named org: String) throws(Fault) -> Account {
    guard let account = accounts[TenantID(org: org)], account.record.org == org,
      account.record.state != .deleted
    else { throw .noAccount(org) }
    return account
  }

  func account(_ id: TenantID) throws(Fault) -> Account {
    guard let account = accounts[id], account.record.state != .deleted else {
      throw Fault(.notFound, "no such tenant")
    }
    return account
  }

  /// Refuses requests that create something while the tenant is over its quota.
  func requireQuota(_ caller: Caller, at now: Now) throws(Fault) {
    if let over = caller.isOverQuota {
      if over { throw Fault(.quotaExceeded) }
      return
    }
    guard let own = caller.principal, let account = accounts[own.account] else { return }
    if account.isOverQuota(UsageRow.day(now.wall)) { throw Fault(.quotaExceeded) }
  }

  /// A channel name whose org could be a tenant, and its id.
  func channelID(_ text: String) throws(Fault) -> (ChannelName, ChannelID) {
    guard let name = ChannelName(text), isOrgName(name.org) else { throw Fault(.badChannelName) }
    let tenant = TenantID(org: name.org)
    let id = self.id(of: name.description, tenant)
    if channelSlots[tenant]?.contains(id.slot) == false { throw ChannelSlots.refusal }
    return (name, id)
  }

  /// The id by which accounts and grants name a tenant's channel, by its canonical name.
  func id(of name: String, _ tenant: TenantID) -> ChannelID {
    let hashed = ChannelID(family: .skytale, name: name)
    return channelSlots[tenant]?.place(hashed) ?? hashed
  }
}

extension Fault {
  static func noAccount(_ name: String) -> Fault {
    Fault(.notFound, "no \(name.hasPrefix("@") ? "peer" : "tenant") of that name")
  }
}
