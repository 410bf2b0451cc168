internal import Base
internal import Digest
internal import Rights
internal import Trust
internal import TrustMessages

public enum CertificateState: String, Sendable {
  case valid, expiring, expired
  /// The same root has issued a newer certificate for the same name.
  case superseded
  /// The certificate expired, and was last used, more than a week ago.
  case retired
  /// The policy revokes its agent or has another root, or its key is revoked.
  case revoked
}

/// A reason to warn about a certificate, the most urgent first. The names are labels of a metric.
public enum CertificateProblem: String, Sendable, CaseIterable {
  case policyBehind = "policy_behind"
  case expired
  case caExpired = "ca_expired"
  case oldInUse = "old_in_use"
  case expiring
  case caExpiring = "ca_expiring"
}

/// Judges the recorded certificates of one tenant.
struct CertificateReview {
  private let account: Account
  private let rights: RightsTable
  private let now: Now
  private var newest: [SeenCertificate.Lineage: SeenCertificate] = [:]

  init(_ account: Account, _ rights: RightsTable, at now: Now) {
    self.account = account
    self.rights = rights
    self.now = now
    // A revoked renewal supersedes too, so that revoking its key retires the agent.
    for (_, seen) in entries where newest[seen.lineage]?.isOlder(than: seen) != false {
      newest[seen.lineage] = seen
    }
  }

  private var policy: TenantPolicy? { rights.policies[account.record.org] }
  private var second: Int64 { now.wall.unixSeconds }

  var entries: [(key: KeyRecord, seen: SeenCertificate)] {
    account.certificates.keys.sorted().compactMap { account.keys[$0] }.flatMap { key in
      account.certificates[key.id, default: []].map { (key, $0) }
    }
  }

  func state(_ seen: SeenCertificate, of key: KeyRecord) -> CertificateState {
    // No certificate has expired at the time 0.
    guard key.isActive(now.wall), rights.dismissal(of: seen.party, .live(atUnix: 0)) == nil else {
      return .revoked
    }
    if let next = newest[seen.lineage], next.id != seen.id, seen.isOlder(than: next) {
      return .superseded
    }
    if second >= seen.certificate.expiresUnix {
      return seen.isRetired(at: second) ? .retired : .expired
    }
    return seen.certificate.expiresSoon(at: second) ? .expiring : .valid
  }

  /// Returns the most urgent problem, with a sentence about it.
  func problem(_ seen: SeenCertificate, _ state: CertificateState) -> (
    kind: CertificateProblem, text: String
  )? {
    var name: String { "the credential of \(quoted(seen.party.text))" }
    func ending(_ time: Int64) -> String {
      "\(second >= time ? "expired" : "expires") at \(timeText(time))"
    }
    let expiry: Int64 = seen.certificate.expiresUnix
    let serial: UInt64 = seen.certificate.policySerial
    if state == .revoked || state == .retired { return nil }
    if seen.isVerified(under: policy), serial > policy?.serial ?? 0 {
      let stored: String = policy.map { "serial \($0.serial)" } ?? "no policy"
      return (.policyBehind, "\(name) requires policy serial \(serial), but the node has \(stored)")
    }
    if state == .superseded {
      guard isStillUsed(seen) else { return nil }
      return (
        .oldInUse,
        "\(name) was renewed, but a process still signs in with a certificate that \(ending(expiry))"
      )
    }
    let caLeft: Int64 = seen.caExpiresUnix == 0 ? .max : seen.caExpiresUnix - second
    if state == .expired { return (.expired, "\(name) \(ending(expiry))") }
    if state == .expiring, caLeft > 0 { return (.expiring, "\(name) \(ending(expiry))") }
    guard caLeft <= CertificateLimits.caWarningSeconds else { return nil }
    return (
      caLeft > 0 ? .caExpiring : .caExpired, "the CA in \(name) \(ending(seen.caExpiresUnix))"
    )
  }

  /// Whether a certificate near its end has signed in lately, and well after its renewal.
  private func isStillUsed(_ seen: SeenCertificate) -> Bool {
    guard let next = newest[seen.lineage], seen.certificate.expiresSoon(at: second) else {
      return false
    }
    let renewed: Int64 = min(
      next.certificate.issuedUnix + CertificateLimits.rolloutSeconds, seen.certificate.expiresUnix)
    return seen.lastSeenUnix > max(renewed, next.certificate.issuedUnix)
      && second - seen.lastSeenUnix <= CertificateLimits.seenSeconds
  }

  /// Whether an agent may start with this certificate: it is the newest on its key, or has signed in since that one last did.
  func isDeployed(_ seen: SeenCertificate, of key: KeyRecord) -> Bool {
    guard state(seen, of: key) != .revoked, second < seen.certificate.expiresUnix else {
      return false
    }
    return account.certificates[key.id, default: []].allSatisfy { other in
      other.lineage != seen.lineage || !seen.isOlder(than: other)
        || seen.lastSeenUnix > max(other.certificate.issuedUnix, other.lastSeenUnix)
    }
  }

  func view(_ seen: SeenCertificate, of key: KeyRecord) -> TrustSeenCertificate {
    let state: CertificateState = state(seen, of: key)
    return TrustSeenCertificate(
      certificate: seen.certificate.encoded,
      keyID: RecordAddress(tenant: account.record.id, record: key.id).description,
      lastSeenUnix: seen.lastSeenUnix, caExpiresUnix: seen.caExpiresUnix,
      isRevoked: state == .revoked, isVerified: seen.isVerified(under: policy),
      state: state.rawValue, problem: problem(seen, state)?.text ?? "",
      caFingerprints: seen.caFingerprints, url: seen.url)
  }
}

/// The certificates of a node's tenants, for `posthouse check` and the metrics.
public struct CertificateSurvey: Sendable {
  /// Problems that the warning names; it counts the others.
  private static let namedProblems: Int = 3

  public private(set) var counts: [CertificateProblem: Int] = [:]
  /// The first expiry of a current certificate or of its CA; nil: there is none.
  public private(set) var firstEndUnix: Int64?
  public private(set) var groups: CredentialGroups = CredentialGroups()
  private var examples: [CertificateProblem: [String]] = [:]

  public init() {}

  mutating func add(_ review: CertificateReview) {
    for (key, seen) in review.entries {
      let state: CertificateState = review.state(seen, of: key)
      if [.valid, .expiring, .expired].contains(state) {
        let caEnd: Int64 = seen.caExpiresUnix == 0 ? .max : seen.caExpiresUnix
        firstEndUnix = min(firstEndUnix ?? .max, seen.certificate.expiresUnix, caEnd)
      }
      if review.isDeployed(seen, of: key) { groups.add(seen) }
      guard let (kind, text) = review.problem(seen, state) else { continue }
      counts[kind, default: 0] += 1
      if examples[kind, default: []].count < Self.namedProblems {
        examples[kind, default: []].append(text)
      }
    }
  }

  /// nil: no certificate has a problem.
  public var warning: (found: String, cure: String)? {
    if counts.isEmpty { return nil }
    var texts: [String] = Array(
      CertificateProblem.allCases.flatMap { examples[$0] ?? [] }.prefix(Self.namedProblems))
    let more: Int = counts.values.reduce(0, +) - texts.count
    if more > 0 { texts.append("and \(more) more") }
    let cure: String =
      counts[.policyBehind] == nil
      ? "posthouse credential ls; then `credential renew`, or `key revoke` for a retired agent"
      : "revoked agents may be back: have the root's holder run `posthouse policy push`"
    return (texts.joined(separator: "; "), cure)
  }
}
