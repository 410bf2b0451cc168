internal import Base
internal import Digest
internal import Trust
internal import TrustMessages

/// An issuer or a peer, as the holder of the keys that verify its tokens.
struct Signer {
  let account: TenantRecord
  /// The record of the issuer, or of the peer's card.
  let record: KeyRecord
  /// Why the last fetch of its keys has failed.
  let fetchError: String?

  var keys: [TrustKey] { record.issuer?.keys ?? record.card?.verifyingKeys ?? [] }

  /// An issuer may replace a key under its `kid`, so only the signature tells. A peer's `kid` is a digest of its key.
  func hasKey(of token: ForeignToken) -> Bool {
    record.issuer == nil ? token.hasKey(among: keys) : token.isSigned(byOneOf: keys)
  }

  /// The failure because of which a token may be good although its key is not here.
  func fetchError(hiding token: ForeignToken) -> String? {
    fetchError.flatMap { hasKey(of: token) ? nil : $0 }
  }

  func verify(_ token: ForeignToken, audiences: [String], at now: Now) throws(Fault)
    -> VerifiedToken
  {
    if fetchError(hiding: token) != nil {
      throw Fault(
        .unavailable, "the token's key is unknown, and its issuer's keys cannot be fetched")
    }
    if let issuer = record.issuer { try token.requireUsableKey(of: issuer) }
    let expiry = try token.verify(keys: keys, audiences: audiences, at: now.wall.unixSeconds)
    try account.check(record, wall: now.wall)
    return VerifiedToken(token: token, account: account.id, signer: record.id, expiry: expiry)
  }
}

/// A token that an issuer or a peer of `account` has signed for this cluster.
struct VerifiedToken {
  var token: ForeignToken
  var account: TenantID
  /// The record with the key.
  var signer: RecordID
  /// Seconds since 1970.
  var expiry: Int64
  /// The token as an exchange has presented it, which a proof signs.
  var text: String = ""
}

extension Fault {
  /// The same for an unknown tenant, so that a stranger learns no names.
  static func untrusted(_ token: ForeignToken, for tenant: String) -> Fault {
    let isOfPeer = QualifiedName(tenant)?.cluster == token.issuer
    return Fault(
      .unauthorized,
      "the token's issuer \(quoted(token.issuer)) is "
        + (isOfPeer ? "not a peer of this cluster" : "not trusted for tenant \(quoted(tenant))"))
  }
}
