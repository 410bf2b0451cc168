internal import Base
internal import Digest
internal import Trust
internal import TrustMessages

// The verification of an issuer's token, and the choice of its rule.
extension Issuers {
  /// nil: the tenant does not trust the token's issuer.
  func signer(of token: ForeignToken, in tenant: TenantRecord) -> Signer? {
    source(token.issuer).map { Signer(account: tenant, record: $0, fetchError: fetchError(of: $0)) }
  }

  func verify(_ token: ForeignToken, for tenant: TenantRecord, at now: Now) throws(Fault)
    -> VerifiedToken
  {
    guard let signer = signer(of: token, in: tenant) else {
      throw .untrusted(token, for: tenant.org)
    }
    let audiences = rules(at: now).filter { $0.value.issuer == token.issuer }.map(\.value.audience)
    return try signer.verify(token, audiences: audiences, at: now)
  }

  /// Returns the rule that a token would be exchanged by, or throws why it would not.
  func testToken(_ query: TrustRuleQuery, in account: Account, at now: Now) throws(Fault)
    -> TrustRules
  {
    do throws(Fault) {
      let token = try ForeignToken(query.token)
      if let error = signer(of: token, in: account.record)?.fetchError(hiding: token) {
        throw Fault(.unavailable, "the issuer's keys cannot be fetched: \(error)")
      }
      _ = try verify(token, for: account.record, at: now)
      let (key, rule) = try rule(for: token, at: now)
      return TrustRules(rules: [view(key.id, rule, in: account)])
    } catch {
      // The caller's own credential is good.
      throw Fault(.tokenRefused, error.detail)
    }
  }

  /// The oldest rule that matches a verified token, filled with its claims. Throws `forbidden`.
  ///
  /// Rules that match entire claims come before rules that match one word of the scopes. A token is refused if it lacks a claim
  /// that the rule's name or patterns use, or if that claim would put `/`, `*`, `@` or a space into a pattern.
  func rule(for token: ForeignToken, at now: Now) throws(Fault) -> (
    KeyRecord, TrustRule
  ) {
    var reasons: [String] = []
    let own = rules(at: now).filter { $0.value.issuer == token.issuer }
    // Whole claims come first, so that a token gets the same rule as at a node that does not split scopes.
    let whole = own.first { $0.value.mismatch(token, splitsScopes: false) == nil }
    for (key, rule) in whole.map({ [$0] }) ?? own {
      guard let reason = rule.mismatch(token) else {
        let filled = try rule.filled(from: token)
        do throws(Fault) {
          _ = try KeyBinding(filled)
        } catch {
          throw Fault(.forbidden, "the token's claims make no valid agent: \(error.detail)")
        }
        return (key, filled)
      }
      if !reasons.contains(reason) { reasons.append(reason) }
    }
    throw Fault(
      .forbidden, "no rule matches the token: " + reasons.prefix(3).joined(separator: "; "))
  }
}
