public import Base
internal import Codec
internal import Digest
internal import Rights
internal import TrustMessages

// Reports and lists of certificates.
extension TokenEngine {
  /// Registers a certificate's root for a key. As that can give the key any skill, it requires the right to make any key.
  func reportCertificate(_ report: TrustSeenCertificate, _ caller: Caller, at now: Now)
    throws(Fault) -> Decision
  {
    guard caller.scopes.contains(.keys), !caller.viaToken, caller.binding == nil,
      caller.hasSkill("*")
    else {
      throw Fault(
        .forbidden,
        "a report without a proof requires an unbound API key with the scope keys that may serve every skill"
      )
    }
    guard let address = RecordAddress(report.keyID),
      caller.isAdmin || caller.principal?.tenant == address.tenant,
      let account = accounts[address.tenant], let key = account.keys[address.record],
      key.isApiKey || key.rule != nil
    else { throw Fault(.notFound, "no such key") }
    let certificate: AgentCertificate
    do throws(CredentialError) {
      certificate = try AgentCertificate(decoding: report.certificate)
    } catch {
      throw Fault(.badRequest, error.description)
    }
    var seen: SeenCertificate = try SeenCertificate(
      certificate, tenant: account.record.org, caExpiresUnix: report.caExpiresUnix, at: now)
    try seen.take(caFingerprints: report.caFingerprints)
    seen.take(url: report.url)
    let isNew: Bool =
      key.lastUsed == nil && now.wall - key.created < .seconds(CertificateLimits.creationSeconds)
    seen.registration = key.isOfCredential && isNew ? .original : .reported
    let policy: TenantPolicy? = rights.policies[account.record.org]
    guard seen.isVerified(under: policy) else {
      throw Ruling.wrongRoot(by: account.record.org).fault(for: seen.party, skill: "")
    }
    if let agent = key.binding?.agent, !certificate.agent.matches(agent) {
      throw .misfit(seen, keyOf: agent)
    }
    try account.requireTie(of: key, to: seen, under: policy)
    return try record(
      account.registered(seen, with: key.id), with: key, in: account, caller, at: now)
  }

  /// Records the certificate that the caller has proved, as a sign-in would.
  func reportOwnCertificate(_ caller: Caller, at now: Now) throws(Fault) -> Decision {
    guard let own = caller.principal, let key = caller.key, let seen = caller.certificate else {
      throw Fault(.forbidden, "the certificate is not for the agent of this key")
    }
    return try record(seen, with: key, in: account(own.account), caller, at: now)
  }

  private func record(
    _ seen: SeenCertificate, with key: KeyRecord, in account: Account, _ caller: Caller, at now: Now
  ) throws(Fault) -> Decision {
    let policy: TenantPolicy? = rights.policies[account.record.org]
    guard let mutations = account.recording(seen, with: key, under: policy, at: now) else {
      throw Fault(.conflict, "the key has too many credentials: give this one a key of its own")
    }
    let view: TrustSeenCertificate = CertificateReview(account, rights, at: now).view(seen, of: key)
    let answer: TrustAnswer.Kind = .certificates(TrustSeenCertificates(certificates: [view]))
    if mutations.isEmpty { return .trust(answer) }
    let values: [AuditValue] = [
      .text("agent", seen.party.name), .text("fingerprint", seen.certificate.fingerprint),
      .text("root", seen.root), .text("skills", seen.skills.claim),
      .text("expires", timeText(seen.certificate.expiresUnix)),
    ]
    return .change(
      Change(
        mutations: mutations, reply: .trust(answer),
        effects: [caller.audit("credential.report", view.keyID, values)]))
  }

  /// A caller without the scope `keys` sees only the certificates of its own API key. Problems come first, and then the
  /// next expiry.
  func listCertificates(of tenant: String, _ caller: Caller, at now: Now) throws(Fault) -> Decision
  {
    let account: Account = try subject(tenant.isEmpty ? nil : tenant, caller)
    let review: CertificateReview = CertificateReview(account, rights, at: now)
    var found: [(view: TrustSeenCertificate, order: (Int, Int64, Instant))] = []
    for (key, seen) in review.entries
    where caller.scopes.contains(.keys)
      ? caller.manages(key) : key.isApiKey && key.id == caller.principal?.key
    {
      let view: TrustSeenCertificate = review.view(seen, of: key)
      let rank: Int =
        !view.problem.isEmpty ? 0 : view.state == CertificateState.valid.rawValue ? 1 : 2
      found.append((view, (rank, seen.certificate.expiresUnix, seen.added)))
    }
    var list: TrustSeenCertificates = TrustSeenCertificates()
    var bytes: Int = 0
    for (view, _) in found.sorted(by: { $0.order < $1.order }) {
      bytes += view.encoded().count
      if bytes <= CertificateLimits.listBytes {
        list.certificates.append(view)
      } else {
        list.omitted += 1
      }
    }
    return .trust(.certificates(list))
  }

  /// Looks at every recorded certificate of this node's active tenants.
  public func surveyCertificates(at now: Now) -> CertificateSurvey {
    var survey: CertificateSurvey = CertificateSurvey()
    let all: [Account] = accounts.byID.values.filter {
      $0.record.state == .active && !$0.certificates.isEmpty
    }
    for account in all.sorted(by: { $0.record.org < $1.record.org }) {
      survey.add(CertificateReview(account, rights, at: now))
    }
    return survey
  }
}
