internal import Base
internal import Codec
internal import Rights
internal import Trust
internal import TrustMessages

// A caller rule that names a tenant of a peer is an export. Such exports are never stored, so they end with their rules.
extension Peer {
  /// Whether a stored export or a rule opens the skill to a tenant of this peer. The queue judges the agent.
  func admits(_ tenant: String, to skill: String, _ rights: RightsTable, at now: Now) -> Bool {
    if exports.admits(tenant, to: skill, at: now) { return true }
    guard let (policy, rules) = rights.callerRules(of: skill) else { return false }
    let guest: String = tenant + account.org
    return rules.contains { $0.who.tenant == guest } && isMeant(guest, by: policy, rights)
  }

  /// A rule goes by a name, which a later tenant or cluster may have taken. That one has to show a root that the policy trusts.
  private func isMeant(_ guest: String, by policy: TenantPolicy, _ rights: RightsTable) -> Bool {
    let successor: TrustSuccessor? = successors[guest]?.successor
    if successor == nil {
      guard let added = account.recreated else { return true }
      if policy.terms.partners[guest] == nil { return policy.signedUnix >= added.unixSeconds }
    }
    guard let head = rights.policies[guest] else { return false }
    return head.signedUnix >= (successor?.createdUnixMs ?? 0) / 1_000
      && policy.terms.partners[guest]?.contains(head.rootFingerprint) == true
  }

  /// The exports that rules make, by name. A name may end in `*`.
  func policyExports(_ rights: RightsTable) -> [TrustExport] {
    let name: String = card.name
    var found: [TrustExport] = []
    let policies: [TenantPolicy] = rights.ownPolicies.filter { $0.names(peer: name) }
    for policy in policies.sorted(by: { $0.tenant < $1.tenant }) {
      let end: Int = min(found.count + TrustLimits.exportsOfTenant, TrustLimits.exports)
      let named = policy.terms.callers.filter { $0.value.contains(where: isNamed) }
      for (skill, rules) in named.inOrder where found.count < end {
        let blank = TrustExport(skill: "\(policy.tenant)/\(skill)", peer: name)
        if let export = blank.limited(
          to: rules, where: { isNamed(by: $0) && isMeant($0.who.tenant, by: policy, rights) })
        {
          found.append(export)
        }
      }
    }
    return found
  }

  private func isNamed(by rule: PolicyTerms.Caller) -> Bool {
    rule.who.tenant.hasSuffix(account.org)
  }

  /// The skills as the peer's catalogue gets them: the stored exports as far as policies allow them, and then those of rules.
  func offers(_ rights: RightsTable, at now: Now) -> [TrustExport] {
    let stored: [TrustExport] = exports.catalog(at: now).exports
    let ruled: [TrustExport] = policyExports(rights).filter {
      !$0.skill.hasSuffix("*") && exports.catalogEntry(of: $0.skill, at: now) == nil
    }
    let all: [TrustExport] = stored.compactMap { offer(of: $0.skill, $0, rights) } + ruled
    return Array(all.prefix(TrustLimits.exports))
  }

  /// Returns nil if no tenant of the peer may call the skill.
  func offer(of skill: String, _ stored: TrustExport?, _ rights: RightsTable) -> TrustExport? {
    guard let (policy, rules) = rights.callerRules(of: skill) else { return stored }
    return (stored ?? TrustExport(skill: skill, peer: card.name)).limited(to: rules) { rule in
      guard isNamed(by: rule), let guest = QualifiedName(rule.who.tenant) else { return false }
      return stored?.admits(guest.name) == true || isMeant(rule.who.tenant, by: policy, rights)
    }
  }
}

extension RightsTable {
  /// The policies of this cluster's tenants, in no order.
  var ownPolicies: [TenantPolicy] {
    policies.compactMap { $0.key == $0.value.tenant ? $0.value : nil }
  }

  /// Returns nil if no policy lists the callers of `tenant/skill`.
  fileprivate func callerRules(of skill: String) -> (TenantPolicy, [PolicyTerms.Caller])? {
    guard !policies.isEmpty, let queue = QueueName(skill), let policy = policies[queue.tenant],
      let key = policy.callersKey(of: queue.skill)
    else { return nil }
    return (policy, policy.terms.callers[key] ?? [])
  }
}

extension TrustExport {
  /// Returns the export with the callers of the rules that apply; nil: none does.
  fileprivate func limited(
    to rules: [PolicyTerms.Caller], where applies: (PolicyTerms.Caller) -> Bool
  ) -> TrustExport? {
    var patterns: [String: [String]] = [:]
    for rule in rules where applies(rule) {
      guard let guest = QualifiedName(rule.who.tenant) else { continue }
      patterns[guest.name, default: []].append(rule.who.name.description)
    }
    var export: TrustExport = self
    export.isByPolicy = true
    export.namedUnixNs = []
    export.callers = patterns.keys.sorted()
    for tenant in export.callers {
      guard let names = patterns[tenant], !names.contains("*") else { continue }
      export.agents += names.map { "\(tenant)/\($0)" }
    }
    // The peer refuses a whole page for a larger export. The bound limits only who finds the skill.
    if export.encodedSize > TrustLimits.recordBytes { export.agents = [] }
    var excess: Int = export.encodedSize - TrustLimits.recordBytes
    while excess > 0, let last = export.callers.popLast() { excess -= last.utf8.count + 2 }
    return export.callers.isEmpty ? nil : export
  }
}
