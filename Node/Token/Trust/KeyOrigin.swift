public import Base
internal import Digest
internal import Trust
public import TrustMessages

/// An issuer or a peer, from which the host fetches keys.
public struct KeyOrigin: Sendable {
  public enum Source: Sendable {
    case issuer(TrustIssuer, tenant: String)
    case peer(TrustCard)
  }
  public let address: RecordAddress
  public let source: Source
  /// False while its account is suspended.
  public let isActive: Bool

  /// nil: it is an issuer.
  public var card: TrustCard? { if case .peer(let card) = source { card } else { nil } }

  /// nil: its keys are fixed.
  fileprivate init?(_ signer: Signer) {
    address = RecordAddress(tenant: signer.account.id, record: signer.record.id)
    isActive = signer.account.state == .active
    switch signer.record.role {
    case .issuer(let issuer) where !issuer.hasFixedKeys:
      source = .issuer(issuer, tenant: signer.account.org)
    case .card(let card): source = .peer(card)
    default: return nil
    }
  }
}

extension TokenEngine {
  /// The origin of the key that a request's token is signed with, and whether that key is here.
  public func origin(for request: TokenRequest, at now: Now) -> (origin: KeyOrigin, hasKey: Bool)? {
    let (text, tenant): (String, String)
    var failsOften = false
    switch (request.caller, request.action) {
    case (.foreign(let token, let peer), .trust(.exchange(let asked))):
      text = token
      tenant = asked.tenant
      failsOften = failures.isExhausted(peer, at: now.monotonic)
    case (_, .trust(.testToken(let query))):
      guard (try? caller(request.caller, at: now)) != nil else { return nil }
      text = query.token
      tenant = request.own.flatMap { accounts[$0]?.record.org } ?? query.tenant
    default: return nil
    }
    guard let token = try? ForeignToken(text),
      let signer = signer(of: token, for: tenant)
    else { return nil }
    // An address that fails too often gets no extra verification for a key that may have been replaced.
    return KeyOrigin(signer).map {
      ($0, failsOften ? token.hasKey(among: signer.keys) : signer.hasKey(of: token))
    }
  }

  /// The issuers here with skipped keys or a failed fetch, problems first.
  public func issuerReports(at now: Now) -> [TrustIssuerReport] {
    let all = accounts.byID.values.filter { $0.record.state == .active }
      .flatMap { $0.issuers.reports(tenant: $0.record.org, at: now) }
      .sorted { ($0.tenant, $0.issuer) < ($1.tenant, $1.issuer) }
    let ordered = all.filter(\.isProblem) + all.filter { !$0.isProblem }
    return Array(ordered.prefix(TrustLimits.reportedIssuers))
  }

  public var peerOrigins: [KeyOrigin] {
    accounts.peers.all.compactMap { $0.signer.flatMap(KeyOrigin.init) }
  }

  /// Takes the result of a fetch: a peer's catalog, or nothing from an issuer.
  public mutating func receive(
    _ result: Result<[TrustExport], Fault>, from origin: RecordAddress, at now: Now
  ) {
    let fault: Fault? = if case .failure(let fault) = result { fault } else { nil }
    accounts[origin.tenant]?.issuers.receiveFetched(fault, from: origin.record)
    accounts.peers[origin.tenant]?.receiveFetched(result, for: origin.record, at: now)
  }
}
