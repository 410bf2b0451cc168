internal import Base
internal import Digest
internal import Json
internal import Trust
internal import TrustMessages

// Callers whose credential is the token of an issuer or of a peer.
extension TokenEngine {
  /// A token that an issuer or a peer of `account` has signed for this cluster.
  struct Verified {
    var token: ForeignToken
    var account: TenantID
    /// The record with the key.
    var signer: RecordID
    var expiry: Int64
  }

  /// `tenant`: for a peer's token `tenant@cluster` or `@cluster`. Throws `unauthorized`, the same for an unknown tenant.
  func verify(_ token: ForeignToken, for tenant: String, at now: Now) throws(Fault) -> Verified {
    guard let (account, signer) = signer(of: token, for: tenant) else {
      let isOfPeer = QualifiedName(tenant)?.cluster == token.issuer
      throw Fault(
        .unauthorized,
        "the token's issuer \(quoted(token.issuer)) is "
          + (isOfPeer ? "not a peer of this cluster" : "not trusted for tenant \(quoted(tenant))"))
    }
    if signer.awaitsKey(of: token) {
      throw Fault(
        .unavailable, "the token's key is unknown, and its issuer's keys cannot be fetched")
    }
    let audiences =
      account.record.isTenant
      ? account.all(\.rule, at: now).map(\.value).filter { $0.issuer == token.issuer }.map(
        \.audience) : [try ownCard().name]
    let expiry = try token.verify(
      keys: signer.verifyingKeys, audiences: audiences, at: now.wall.unixSeconds)
    try check(account.record, signer, wall: now.wall)
    return Verified(token: token, account: account.record.id, signer: signer.id, expiry: expiry)
  }

  /// A peer speaks only for the tenants that end in its name.
  func signer(of token: ForeignToken, for tenant: String) -> (account: Account, record: KeyRecord)?
  {
    guard let account = try? account(named: accountName(of: tenant)) else { return nil }
    if account.record.isTenant { return account.issuerRecord(token.issuer).map { (account, $0) } }
    guard isClusterName(token.issuer), account.record.org == "@" + token.issuer else { return nil }
    return account.cardRecord.map { (account, $0) }
  }

  /// nil: the action is open to everybody.
  func verify(_ text: String, for action: TokenAction, at now: Now) throws(Fault) -> Verified? {
    switch action {
    case .trust(.getCard): return nil
    case .trust(.exchange(let exchange)):
      return try verify(ForeignToken(text), for: exchange.tenant, at: now)
    case .trust(.catalog):
      let token = try ForeignToken(text)
      // An agent gets assertions too, and must not see what other tenants may call.
      guard token.claims["tenant"] == nil else {
        throw Fault(.unauthorized, "the token is an agent's, not its cluster's")
      }
      return try verify(token, for: "@" + token.issuer, at: now)
    default: throw Fault(.unauthorized)
    }
  }

  /// Counts a call against its issuer or peer, at the rate of polls: a whole fleet shares it.
  mutating func charge(_ verified: Verified, at now: Now) throws(Fault) {
    guard
      accounts[verified.account]!.keys[verified.signer]!.polls.take(
        at: now.monotonic, perSecond: settings.pollsPerSecond, burst: settings.pollsBurst)
    else { throw Fault(.rateLimited, "more tokens of this issuer than its budget") }
    try charge(.request, to: verified.account, at: now)
  }

  mutating func decideForeign(_ text: String, _ action: TokenAction, entropy: [UInt8], at now: Now)
    throws(Fault) -> Decision
  {
    guard let verified = try verify(text, for: action, at: now) else {
      return .trust(.card(cardText(try ownCard(), at: now)))
    }
    guard case .trust(.exchange(let asked)) = action else {
      return .trust(
        .exports(
          TrustExports(exports: try account(verified.account).all(\.export, at: now).map(\.value))))
    }
    let (claims, change, isRenewal) = try exchange(verified, asked, entropy: entropy, at: now)
    if isRenewal, let session = claims.session {
      accounts[verified.account]!.renewals.renew(
        session, until: claims.expiresAt, at: claims.issuedAt)
    }
    accounts[verified.account]!.keys[claims.key]?.lastUsed = now.wall
    return .change(change)
  }

  private func exchange(
    _ verified: Verified, _ asked: TrustExchange, entropy: [UInt8], at now: Now
  ) throws(Fault) -> (TokenClaims, Change, isRenewal: Bool) {
    let account = try account(verified.account)
    let isGuest = !account.record.isTenant
    let (key, rule) =
      isGuest
      ? try guest(
        for: verified.token, of: asked.tenant, in: account, id: recordID(entropy, at: 0), at: now)
      : try rule(for: verified.token, in: account, at: now)
    let issued = now.wall.unixSeconds
    let life = min(
      try settings.tokenLife(asked.ttlSeconds),
      isGuest ? TrustLimits.guestSeconds : TrustLimits.tokenSeconds)
    var claims = TokenClaims(
      tenant: account.record.id, org: asked.tenant, key: key.id,
      scopes: try key.scopes.narrowed(to: asked.scope),
      issuedAt: issued, expiresAt: key.capping(min(issued + life, verified.expiry), issued: issued),
      binding: try KeyBinding(rule))
    let renewed = session(of: asked.renews, renewedBy: claims, at: now)
    claims.session = renewed ?? recordID(entropy, at: 8).value
    // A quota slows open streams, and does not close them.
    if renewed == nil { try requireTokenQuota(account, at: now) }
    var change = issue(claims, key, in: account, at: now)
    if account.keys[key.id] == nil { change.mutations += try account.spaceForKey(at: now) }
    if renewed == nil {
      let subject = quoted(verified.token.claims["sub"]?.text ?? "")
      change.effects.append(
        .audit(
          action: isGuest ? "guest.sign_in" : "token.exchange",
          actor: Caller.actor(claims.principal, claims.binding),
          subject: "\(subject) of \(verified.token.issuer) as \(quoted(rule.agent))"))
    }
    return (claims, change, renewed != nil)
  }

  /// The session of a valid earlier token whose rights the new one has too; nil: its streams close at its expiry.
  private func session(of earlier: String, renewedBy claims: TokenClaims, at now: Now) -> UInt64? {
    guard
      let old = try? JWT.verify(
        earlier, keys: signingKeys, wall: now.wall, allowance: settings.clockAllowanceSeconds),
      old.principal == claims.principal, claims.binding?.contains(old.binding) == true,
      claims.scopes.isSuperset(of: old.scopes)
    else { return nil }
    return old.session
  }
}

extension KeyRecord {
  var verifyingKeys: [TrustKey] { issuer?.keys ?? card?.verifyingKeys ?? [] }

  /// Whether a token may be good although its key is not here.
  func awaitsKey(of token: ForeignToken) -> Bool {
    !contact.error.isEmpty && issuer?.hasFixedKeys != true && !token.hasKey(among: verifyingKeys)
  }
}
