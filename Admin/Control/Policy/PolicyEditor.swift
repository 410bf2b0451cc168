internal import Base
internal import Credentials
internal import Digest
internal import Settings
internal import TrustMessages

/// Reads a tenant's policy from a node, has a command change it, and signs and uploads the result.
struct PolicyEditor {
  static let root = CommandOption("--root", value: "FILE", "The tenant's root. Required.")
  static let force = CommandOption(
    "--force", "Activate a generation even if that stops workers which lack it.")
  static let options: [CommandOption] =
    [root, CommandOption("--dry-run", "Show the difference, and change nothing.")]
    + Call.tenantAccess
  /// A command starts again so often if another command has changed the policy meanwhile.
  private static let attempts: Int = 20
  /// The serials after which a command can continue without having their policy.
  private static let adoptedSerials: ClosedRange<Int> = 1...1_000_000_000

  let root: TenantRoot
  let service: any PolicyService
  private let copy: PolicyCopy
  private let call: Call

  init(_ call: Call) throws(Fault) {
    self.call = call
    root = try SecretInput.root(of: call)
    service = try call.policyService(of: root.tenant)
    copy = PolicyCopy(of: root, call)
  }

  /// `asks`: the user confirms the difference.
  func run(asks: Bool = false, _ edit: (inout PolicyChange) throws(Fault) -> Void) throws(Fault) {
    var stored: [UInt8] = try service.policy()
    for attempt in 1... {
      do throws(Fault) {
        return try change(stored, asks: asks, edit)
      } catch {
        guard error.code == .conflict, attempt < Self.attempts, let later = try? service.policy(),
          later != stored
        else { throw error }
        stored = later
      }
    }
  }

  private func change(
    _ stored: [UInt8], asks: Bool, _ edit: (inout PolicyChange) throws(Fault) -> Void
  ) throws(Fault) {
    let shown: TenantPolicy? = copy.verified(stored)
    let replacesRoot: Bool = shown == nil && !stored.isEmpty
    guard !replacesRoot || call.parsed.has("--replace-root") else {
      throw Fault(
        .conflict,
        "the policy of \(root.tenant) is not signed by this root: check --root, or use `policy apply --replace-root`"
      )
    }
    let base: TenantPolicy? = try copy.newest(with: shown)
    var change = PolicyChange(
      of: base?.terms ?? PolicyTerms(), owner: root.tenant, known: try knownCertificates(),
      at: unixNow())
    try edit(&change)
    let review = PolicyReview(change: change)
    if !call.parsed.has("--force") { try review.requireDistributedGenerations() }
    var outcome = PolicyOutcome(
      tenant: root.tenant, changes: change.terms.difference(from: change.old, owner: root.tenant),
      warnings: review.warnings + review.partners(withOwnRoot: root.fingerprint)
        + lockouts(by: change))
    if let base, base != shown {
      outcome.warnings.append(
        "The node had lost serial \(base.serial) of the policy, so this machine's copy is used.")
    }
    if replacesRoot {
      outcome.warnings.append("The relay will refuse all credentials of the earlier root.")
    }
    // Stored calls name the serial that has admitted them, so a new root continues the earlier root's serials.
    let replaced: UInt64 = replacesRoot ? (try? TenantPolicy(decoding: stored))?.serial ?? 0 : 0
    let serial: UInt64 = max(
      min(replaced, UInt64(Self.adoptedSerials.upperBound)),
      try lastSerial(base, change.known, mayRewrite: change.isFromFile, &outcome))
    let policy: TenantPolicy
    if let base, base.serial == serial, outcome.changes.isEmpty {
      policy = base
    } else {
      guard change.isFromFile || !outcome.changes.isEmpty else {
        throw Fault(.notFound, "neither the node nor this machine has a policy of \(root.tenant)")
      }
      policy = try checked { () throws(CredentialError) in
        try root.sign(
          change.terms, serial: max(serial, copy.sentSerial) + 1,
          at: max(change.now, base?.signedUnix ?? 0))
      }
    }
    outcome.serial = policy.serial
    outcome.showDifference(call.renderer)
    if call.parsed.has("--dry-run") { return outcome.show(nil, call.renderer) }
    if asks, policy != shown {
      try call.confirm(
        question: "The stored jobs of callers that lose their right are cancelled",
        name: root.tenant)
    }
    copy.sentSerial = policy.serial
    let answer: TrustStoredPolicy = try service.upload(
      TrustPolicyUpload(
        policy: policy.encoded, replaceRoot: replacesRoot,
        follows: stored.isEmpty ? [] : sha256(stored)))
    try copy.newest(with: policy)
    outcome.warnings += review.misses(keys: answer.revokedKeys)
    outcome.warnings += review.survivingKeys(beside: answer.revokedKeys)
    outcome.show(answer, call.renderer)
    for note in change.notes { call.renderer.note(note) }
  }

  /// Returns the highest serial that the root is known to have signed. Certificates prove serials that a restore has lost.
  private func lastSerial(
    _ base: TenantPolicy?, _ known: [KnownCertificate], mayRewrite: Bool,
    _ outcome: inout PolicyOutcome
  ) throws(Fault) -> UInt64 {
    let asked = UInt64(try call.number("--after-serial", in: Self.adoptedSerials) ?? 0)
    let proved: UInt64 = known.map(\.certificate.policySerial).max() ?? 0
    let present: UInt64 = base?.serial ?? 0
    guard proved > present else { return max(present, asked) }
    let loss: String =
      "serial \(proved) of the policy is lost, with the revocations since serial \(present)"
    guard mayRewrite else {
      throw Fault(
        .conflict,
        "\(loss): run `posthouse policy push` where it was signed, or `policy apply` with all rules"
      )
    }
    outcome.warnings.append("A certificate shows that \(loss).")
    return max(proved, asked)
  }

  private func knownCertificates() throws(Fault) -> [KnownCertificate] {
    let list: TrustSeenCertificates = try service.certificates()
    if list.omitted > 0 {
      call.renderer.note(
        "Warning: The node has omitted \(list.omitted) certificates, so a rotation may overlook their workers."
      )
    }
    return list.certificates.compactMap { seen in
      guard let certificate = try? AgentCertificate(decoding: seen.certificate),
        certificate.rootFingerprint == root.fingerprint
      else { return nil }
      return KnownCertificate(
        certificate: certificate, lastSeenUnix: seen.lastSeenUnix, isRevoked: seen.isRevoked,
        keyID: seen.keyID)
    }
  }

  /// Returns the other tenants that a skill's workers and exports admit: `tenant`, `*`, `tenant@cluster` or `*@cluster`.
  func otherTenants(of skill: String) throws(Fault) -> [String] {
    try service.explain(TrustExplainQuery(skill: "\(root.tenant)/\(skill)", tenant: root.tenant))
      .openTo
  }

  /// Returns a warning for each skill whose first list of callers omits a tenant that can call it.
  private func lockouts(by change: PolicyChange) -> [String] {
    let added = change.terms.callers.inOrder.lazy.filter {
      change.old.listedCallers(of: $0.key) == nil
    }
    return Array(added.prefix(100)).compactMap { skill, list in
      let listed = Set<String>(list.map(\.who.tenant))
      let omitted: [String] = (skill.name.flatMap { try? otherTenants(of: $0) } ?? []).filter {
        !listed.contains($0) && ($0.contains("@") || !listed.contains(AgentPattern.anyTenant))
      }
      return omitted.isEmpty
        ? nil : "The list of \(skill) omits tenants that could call it: \(Shown.list(omitted))."
    }
  }
}
