internal import Base

extension TokenEngine {
  func view(_ account: Account, _ key: KeyRecord) -> KeyView {
    KeyView(
      id: "\(RecordAddress(tenant: account.record.id, record: key.id))", org: account.record.org,
      label: key.label, scopes: key.scopes, created: key.created, expires: key.expires,
      revoked: key.revoked, lastUsed: key.lastUsed, binding: key.binding)
  }

  func makeKey(
    _ tenant: TenantRecord, label: String, scopes: Scopes, expires: Instant?, _ entropy: [UInt8],
    at now: Now
  ) -> (key: KeyRecord, text: String) {
    let id = RecordID(entropy, at: 32)
    let credential = Credential(
      address: RecordAddress(tenant: tenant.id, record: id), secret: Array(entropy[..<32]))
    let key = KeyRecord(
      id: id, digest: credential.digest, label: label, scopes: scopes, created: now.wall,
      expires: expires)
    return (key, credential.text(.apiKey))
  }

  func createKey(
    _ org: String?, label: String, scopes: [String], ttlSeconds: Int64?,
    binding asked: KeyBinding? = nil, _ caller: Caller,
    entropy: [UInt8], at now: Now
  ) throws(Fault) -> Decision {
    try caller.require(.keys)
    if caller.viaToken { throw Fault(.forbidden, "a JWT makes no keys: present the API key") }
    let account = try subject(org, caller)
    guard account.record.isTenant else { throw Fault(.badRequest, "a peer has no API keys") }
    guard label.utf8.count <= Limits.keyLabelBytes,
      label.unicodeScalars.allSatisfy({ $0.value >= 0x20 && $0.value != 0x7f })
    else { throw Fault(.badRequest, "a label has at most \(Limits.keyLabelBytes) bytes of text") }
    guard scopes.count <= Limits.keyScopes, var wanted = Scopes(names: scopes) else {
      throw Fault(.badRequest, "scopes are at most \(Limits.keyScopes) of: \(Scopes.all.claim)")
    }
    if scopes.isEmpty { wanted = caller.scopes.intersection(asked == nil ? .all : .agent) }
    if wanted.isEmpty {
      throw Fault(.forbidden, "the key has none of the scopes \(Scopes.agent.claim)")
    }
    let binding = try binding(asked, madeBy: caller)
    guard caller.scopes.isSuperset(of: wanted) else {
      throw Fault(.forbidden, "a key cannot give scopes it has not")
    }
    // Ten years: beyond that, say never.
    guard ttlSeconds.map({ (1...315_360_000).contains($0) }) ?? true else {
      throw Fault(
        .badRequest, "ttl_seconds is 1 to 315360000, or absent for a key that never expires")
    }
    try requireQuota(caller, at: now)
    var change = Change(mutations: try account.spaceForKey(at: now))
    // A key expires no later than the key that makes it.
    let maker = caller.principal.flatMap { account.keys[$0.key] }
    let expires = [ttlSeconds.map { now.wall + .seconds($0) }, maker?.expires].compactMap(\.self)
    var made = makeKey(
      account.record, label: label, scopes: wanted, expires: expires.min(), entropy, at: now)
    made.key.binding = binding
    if let skills = maker?.skills { try made.key.limit(to: skills) }
    if account.keys[made.key.id] != nil { throw Fault(.unavailable, "an id was drawn twice") }
    change.mutations.append(.putKey(account.record.id, made.key))
    let key = view(account, made.key)
    change.reply = .keyCreated(key, apiKey: made.text)
    change.effects.append(caller.audit("key.create", key.id, of: key.org, from: nil, to: made.key))
    return .change(change)
  }

  /// The binding of a new key: never wider than its maker's, which it inherits where it names no agent or no patterns.
  private func binding(_ asked: KeyBinding?, madeBy caller: Caller) throws(Fault) -> KeyBinding? {
    guard let own = caller.binding else { return asked }
    guard let asked else { return own }
    try own.require(agent: asked.agent)
    if asked.coversAllChannels { return own }
    guard own.contains(asked) else {
      throw Fault(.forbidden, "a key cannot give rights to channels that it has not")
    }
    return asked
  }

  /// With the invites that it made.
  func revokeKey(_ id: String, _ caller: Caller, at now: Now) throws(Fault) -> Decision {
    try caller.require(.keys)
    guard let address = RecordAddress(id), let account = accounts[address.tenant],
      caller.isAdmin || caller.principal?.tenant == address.tenant,
      var key = account.keys[address.record], caller.manages(key), key.isApiKey || caller.isAdmin
    else { throw Fault(.notFound, "no such key") }
    if key.revoked != nil { return .answer(.key(view(account, key))) }
    key = key.withoutGuest
    key.revoked = now.wall
    var change = Change(
      mutations: [.putKey(address.tenant, key)], reply: .key(view(account, key)),
      effects: [
        .keyEnded(address.tenant, address.record),
        caller.audit("key.revoke", id, of: account.record.org, from: key, to: nil),
      ])
    let invites = account.invites(madeBy: key.id)
    change.mutations += invites.map { .dropInvite(address.tenant, $0) }
    if !invites.isEmpty {
      change.effects.append(caller.audit("invite.revoke", "\(invites.count) of key \(id)"))
    }
    return .change(change)
  }

  func issueToken(
    ttlSeconds: Int64?, scope: String?, _ caller: Caller, at now: Now
  ) throws(Fault) -> Decision {
    guard let own = caller.principal else { throw Fault(.badRequest, "an operator has no key") }
    try caller.require(.tokens)
    if caller.viaToken { throw Fault(.forbidden, "a JWT makes no JWT: present the API key") }
    let account = try account(own.tenant)
    guard let key = account.keys[own.key], let standing = caller.standing else {
      throw Fault(.unauthorized)
    }
    let ttl = try settings.tokenLife(ttlSeconds)
    let scopes = try caller.scopes.narrowed(to: scope ?? "")
    try requireTokenQuota(account, at: now)
    let issued = now.wall.unixSeconds
    var claims = TokenClaims(
      tenant: own.tenant, org: own.org, key: own.key, scopes: scopes, issuedAt: issued,
      expiresAt: key.capping(issued + ttl, issued: issued), binding: caller.binding)
    try claims.state(standing, of: key)
    var change: Change = issue(claims, key, in: account, at: now)
    change.mutations += recordingSignIn(caller.certificate, with: key, in: account, at: now)
    return .change(change)
  }

  func requireTokenQuota(_ account: Account, at now: Now) throws(Fault) {
    let day = UsageRow.day(now.wall)
    let quota = account.record.quota.tokensPerDay
    if account.isOverQuota(day) || (quota > 0 && account.used(day).tokens >= quota) {
      throw Fault(.quotaExceeded)
    }
  }

  /// Signs a token and counts it. A key that was never used is written with it.
  func issue(_ claims: TokenClaims, _ key: KeyRecord, in account: Account, at now: Now) -> Change {
    let day = UsageRow.day(now.wall)
    let issuedToday = account.usage[day]?.tokens ?? 0
    var change = Change(mutations: [
      .putTokens(claims.tenant, day: day, writer: settings.writer, issuedToday + 1)
    ])
    change.mutations += tally(account, claims)
    if isHourOld(key, now.wall) {
      var used = key
      used.lastUsedWritten = now.wall
      change.mutations.append(.putKey(claims.tenant, used))
    }
    change.reply = .token(
      JWT.sign(claims, with: signingKeys),
      expiresAt: Instant(nanoseconds: claims.expiresAt * 1_000_000_000),
      claims.scopes)
    return change
  }

  /// The written time of use is brought up to date when a token is issued, once an hour.
  private func isHourOld(_ key: KeyRecord, _ wall: Instant) -> Bool {
    guard let written = key.lastUsedWritten else { return true }
    return wall - written >= .minutes(60)
  }

  /// Ends the streams of the keys whose time has come, as if they were revoked.
  mutating func expireKeys(at now: Now, into effects: inout [TokenEffect]) {
    accounts.reviewKeyExpiries(at: now.wall)
    for _ in 0..<1_024 {
      guard let address = accounts.keyExpiries.take(now.wall) else { return }
      guard let key = accounts[address.tenant]?.keys[address.record], key.revoked == nil,
        let expires = key.expires
      else { continue }
      // A guest's key has been renewed.
      if now.wall < expires {
        accounts.keyExpiries.set(expires, address)
        continue
      }
      effects.append(.keyEnded(address.tenant, address.record))
      effects.append(.audit(action: "key.expire", actor: "node", subject: "\(address)"))
    }
  }
}
