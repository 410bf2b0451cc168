internal import Base
internal import Rights
internal import Settings

/// Finds the effects of a change that its author may not expect.
struct PolicyReview {
  let change: PolicyChange

  private var terms: PolicyTerms { change.terms }

  /// The revocations that the change adds or extends.
  private var addedRevocations: [PolicyTerms.Revocation] {
    terms.revocations(beyond: change.old).map(\.entry)
  }

  /// Throws `conflict` if a skill would move to a generation that one of its workers lacks, which would stop that worker.
  func requireDistributedGenerations() throws(Fault) {
    for (skill, entry) in terms.generations.inOrder
    where entry.active > change.old.generations[skill]?.active ?? 1 {
      let used: [KnownCertificate] = change.known.filter { one in
        one.serves(skill) && one.lastSeenUnix > 0 && !one.isRevoked
          && one.certificate.expiresUnix >= change.now
          && !terms.revoked.contains(where: one.isHit)
      }
      let latest: [KnownCertificate] = Dictionary(grouping: used, by: \.certificate.agent).values
        .compactMap { all in
          all.max {
            ($0.lastSeenUnix, $0.certificate.highestGeneration) < (
              $1.lastSeenUnix, $1.certificate.highestGeneration
            )
          }
        }
      let behind: [String] = latest.filter { $0.certificate.highestGeneration < entry.active }
        .map(\.certificate.agent.description).sorted()
      if behind.isEmpty, !latest.isEmpty { continue }
      let who: String =
        behind.isEmpty ? "no worker has" : "\(Shown.list(Array(behind.prefix(10)))) has not"
      throw Fault(
        .conflict,
        "\(who) signed in with generation \(entry.active) of \(skill): after `posthouse policy rotate`, renew and "
          + "deploy the workers' credentials, or say --force to stop the workers that lack the generation"
      )
    }
  }

  /// The warnings about added callers, and about certificates that escape a revocation.
  var warnings: [String] {
    var lines: [String] = []
    let served = Set<NamePattern>(change.known.flatMap(\.certificate.skills))
    let agents = Set<NamePattern>(change.known.map(\.certificate.agent))
    for (skill, list) in terms.callers.inOrder {
      if change.old.callers[skill] == nil, !served.contains(where: skill.overlaps) {
        lines.append("No known credential may serve \(skill).\(guess(skill, among: served))")
      }
      if skill.name == nil, change.old.callers[skill] != list, !change.isFromFile {
        let inner: [String] = terms.callers.keys.filter { $0 != skill && skill.covers($0) }.map(
          \.description
        ).sorted()
        if !inner.isEmpty {
          lines.append(
            "The list of \(skill) does not apply to the skills with lists of their own: \(Shown.list(inner))."
          )
        }
      }
      let before = Set<AgentPattern>(change.old.callers[skill]?.map(\.who) ?? [])
      for who in list.map(\.who) where !before.contains(who) && lines.count < 20 {
        if who.tenant == change.owner, !agents.contains(who.name),
          !agents.contains(where: who.name.overlaps)
        {
          lines.append(
            "The rule \(who) of \(skill) matches no known agent.\(guess(who.name, among: agents))")
        } else if ![change.owner, AgentPattern.anyTenant].contains(who.tenant),
          terms.partners[who.tenant] == nil
        {
          lines.append(
            "The policy has no root of \(who.tenant), so only workers that trust one by themselves can verify its agents."
          )
        }
      }
    }
    for entry in addedRevocations.prefix(100) {
      let hit = Set<NamePattern>(
        change.known.filter { $0.isHit(by: entry) }.map(\.certificate.agent))
      if entry.isSingle, Set(change.known.filter { $0.isHit(by: entry) }.map(\.keyID)).count > 1 {
        lines.append(
          "Several credentials of \(entry.agent.name) were issued in that second, and all of them are revoked."
        )
      }
      for wider in hit.filter({ !entry.agent.name.covers($0) }).map(\.description).sorted() {
        lines.append(
          "The credential for \(wider) can go on under another name than \(entry.agent.name): revoke \(wider) too."
        )
      }
    }
    return lines
  }

  /// The warnings about partners to whom the change gives the owner's own fingerprint.
  func partners(withOwnRoot fingerprint: String) -> [String] {
    let mistaken: [String: [String]] = terms.partners.filter { partner, roots in
      partner != change.owner && roots.contains(fingerprint)
        && change.old.partners[partner] != roots
    }
    return mistaken.keys.sorted().map {
      "The fingerprint for \($0) is that of your own root. The partner gets its own from `posthouse root show`."
    }
  }

  /// The warnings about revocations that have met no valid certificate. `keys`: the API keys that the node has revoked.
  func misses(keys: [String]) -> [String] {
    let agents = Set<NamePattern>(change.known.map(\.certificate.agent))
    return addedRevocations.prefix(20).compactMap { entry in
      guard entry.agent.tenant == change.owner else {
        let isNamed: Bool =
          terms.partners[entry.agent.tenant] != nil
          || terms.callers.values.joined().contains { $0.who.tenant == entry.agent.tenant }
        return isNamed
          ? nil
          : "The revocation may have revoked nothing: no other rule names the tenant \(entry.agent.tenant)."
      }
      let hit: [KnownCertificate] = change.known.filter { $0.isHit(by: entry) }
      if hit.contains(where: { !change.old.revoked.contains(where: $0.isHit) }) { return nil }
      if !keys.isEmpty {
        return
          "The relay knows no valid certificate of \(entry.agent). If that agent served a skill, run `posthouse policy rotate`."
      }
      return hit.isEmpty
        ? "Nothing was revoked: the relay knows no credential or valid API key of \(entry.agent)."
          + guess(entry.agent.name, among: agents)
        : "Nothing was revoked: all known credentials of \(entry.agent) were revoked already."
    }
  }

  /// The warnings about keys that a revoked agent has used, and that the node has left active because they are not its own.
  func survivingKeys(beside keys: [String]) -> [String] {
    let added: [PolicyTerms.Revocation] = addedRevocations
    let hit: [KnownCertificate] = change.known.filter {
      !$0.isRevoked && added.contains(where: $0.isHit)
    }
    return Set(hit.map(\.keyID)).subtracting(keys).sorted().prefix(20).map { id in
      "The revoked agent has signed in with \(id), which stays valid. Unless that is an issuer's rule, "
        + "the agent can go on without a name until you run: posthouse key revoke \(id)"
    }
  }

  private func guess(_ typed: NamePattern, among names: Set<NamePattern>) -> String {
    Suggestion.nearest(to: typed.description, in: names.map(\.description).sorted()).map {
      " Did you mean \($0)?"
    } ?? ""
  }
}
