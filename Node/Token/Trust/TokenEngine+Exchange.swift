internal import Base
internal import Digest
internal import Json
internal import Trust
internal import TrustMessages

// Callers whose credential is the token of an issuer or of a peer.
extension TokenEngine {
  /// `tenant`: for a peer's token `tenant@cluster` or `@cluster`.
  private func verify(_ token: ForeignToken, for tenant: String, at now: Now) throws(Fault)
    -> VerifiedToken
  {
    guard let account = try? account(named: tenant), account.record.isTenant else {
      return try accounts.peers.verify(token, for: tenant, at: now)
    }
    return try account.issuers.verify(token, for: account.record, at: now)
  }

  func signer(of token: ForeignToken, for tenant: String) -> Signer? {
    guard let account = try? account(named: tenant), account.record.isTenant else {
      return accounts.peers.signer(of: token, for: tenant)
    }
    return account.issuers.signer(of: token, in: account.record)
  }

  /// nil: the action is open to everybody.
  func verify(_ text: String, for action: TokenAction, at now: Now) throws(Fault) -> VerifiedToken?
  {
    switch action {
    case .trust(.getCard): return nil
    case .trust(.exchange(let exchange)):
      var verified: VerifiedToken = try verify(ForeignToken(text), for: exchange.tenant, at: now)
      verified.text = text
      return verified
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
  /// A sign-in that would be refused is not counted, as a public issuer signs tokens for everybody.
  mutating func charge(_ verified: VerifiedToken, for action: TokenAction, at now: Now)
    throws(Fault)
  {
    if case .trust(.exchange(let asked)) = action {
      _ = try signIn(verified, asked, newKey: RecordID(0), at: now)
    }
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
      return .trust(.card(cardText(try accounts.peers.ownCard(), at: now)))
    }
    if case .trust(.catalog(let query)) = action {
      return .trust(
        try accounts.peers.peer(verified.token.issuer).answer(query, rightsBoard.table, at: now))
    }
    guard case .trust(.exchange(let asked)) = action else { throw Fault(.unauthorized) }
    let signIn = try signIn(verified, asked, newKey: RecordID(entropy, at: 0), at: now)
    if let successor = signIn.successor {
      return try accounts.peers.peer(verified.token.issuer).meet(
        successor, in: account(verified.account), entropy: entropy, at: now)
    }
    let change = try issue(signIn, for: verified.token, entropy: entropy, at: now)
    let claims = signIn.claims
    if let session = claims.session {
      accounts[verified.account]!.renewals.renew(
        session, until: claims.expiresAt, at: claims.issuedAt)
    }
    accounts[verified.account]!.keys[claims.key]?.lastUsed = now.wall
    if let seen = signIn.certificate {
      accounts[verified.account]!.noteUse(of: seen, with: claims.key, at: now)
    }
    return .change(change)
  }

  /// An exchange that is not refused.
  private struct SignIn {
    /// The rule, or the guest's key.
    var key: KeyRecord
    /// With a session only if the token renews an earlier one.
    var claims: TokenClaims
    /// The guest's tenant, if it has to be admitted first.
    var successor: TrustSuccessor?
    var certificate: SeenCertificate?
  }

  /// `newKey`: the id for a guest that has no key yet.
  private func signIn(
    _ verified: VerifiedToken, _ asked: TrustExchange, newKey: RecordID, at now: Now
  ) throws(Fault) -> SignIn {
    let account = try account(verified.account)
    let peer = accounts.peers[verified.account]
    let (key, rule) =
      if let peer {
        try peer.guests.guest(
          for: verified.token, of: asked.tenant, in: account, id: newKey, at: now)
      } else {
        try account.issuers.rule(for: verified.token, at: now)
      }
    let issued = now.wall.unixSeconds
    let life = min(
      try settings.tokenLife(asked.ttlSeconds),
      peer == nil ? TrustLimits.tokenSeconds : TrustLimits.guestSeconds)
    let binding: KeyBinding = try KeyBinding(rule)
    let proved = try standing(exchanging: verified, asked, key: key, binding: binding, at: now)
    var claims = TokenClaims(
      tenant: account.record.id, org: asked.tenant, key: key.id,
      scopes: try key.scopes.narrowed(to: asked.scope),
      issuedAt: issued, expiresAt: key.capping(min(issued + life, verified.expiry), issued: issued),
      binding: binding)
    try claims.state(proved.standing, of: key)
    claims.session = session(of: asked.renews, renewedBy: claims, at: now)
    // A quota slows open streams, and does not close them.
    if claims.session == nil { try requireTokenQuota(account, at: now) }
    let successor = try peer?.successor(verified.token, of: asked.tenant, at: now)
    let recorded = try peer?.homeKeys.recording(
      verified.token, in: key, until: claims.expiresAt, at: now)
    return SignIn(
      key: recorded ?? key, claims: claims, successor: successor, certificate: proved.certificate)
  }

  private func issue(_ signIn: SignIn, for token: ForeignToken, entropy: [UInt8], at now: Now)
    throws(Fault) -> Change
  {
    var claims = signIn.claims
    claims.session = claims.session ?? RecordID(entropy, at: 8).value
    let account = try account(claims.tenant)
    var key = signIn.key
    // A guest's home keys are written with its token.
    if key.role != account.keys[key.id]?.role { key.lastUsedWritten = nil }
    var change = issue(claims, key, in: account, at: now)
    if account.keys[claims.key] == nil { change.mutations += try account.spaceForKey(at: now) }
    change.mutations += recordingSignIn(signIn.certificate, with: signIn.key, in: account, at: now)
    if signIn.claims.session == nil {
      let subject = quoted(token.claims["sub"]?.text ?? "")
      change.effects.append(
        .audit(
          action: account.record.isTenant ? "token.exchange" : "guest.sign_in",
          actor: Caller.actor(claims.principal, claims.binding),
          subject: "\(subject) of \(token.issuer) as \(quoted(claims.binding?.agent ?? ""))"))
    }
    return change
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
