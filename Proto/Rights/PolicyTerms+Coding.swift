import Base
import CredentialMessages

extension PolicyTerms {
  /// Throws the first field that is out of bounds.
  init(_ head: EncodedPolicyHead, _ rules: EncodedPolicyRules) throws(CredentialError) {
    requiresCertificates = head.requiresCertificates
    for entry in head.revoked + rules.revoked {
      let time: Int64 = entry.issuedBeforeUnix
      try require((0..<1 << 33).contains(time), "a revocation's time is out of bounds")
      let agent = try AgentPattern(entry.agent, owner: head.tenant)
      try require(agent.tenant != AgentPattern.anyTenant, "a revocation must name one tenant")
      revoked.append(Revocation(agent: agent, issuedBeforeUnix: time == 0 ? nil : time))
    }
    for entry in head.revokedCredentials {
      let agent = try AgentPattern(entry.agent, owner: head.tenant)
      try require(
        (2..<1 << 33).contains(entry.issuedBeforeUnix) && agent.tenant == head.tenant,
        "a single credential is revoked by its own tenant, and with the time of its issue")
      revoked.append(Revocation(agent: agent, issuedAtUnix: entry.issuedBeforeUnix - 1))
    }
    for entry in head.generations {
      try require(
        entry.active >= 1 && (entry.next == 0 || entry.next > entry.active)
          && max(entry.active, entry.next) <= CredentialLimits.highestGeneration,
        "a generation must be 1 to \(CredentialLimits.highestGeneration), and below the next one")
      generations[try Self.skill(entry.skill)] = Generation(
        active: entry.active, next: entry.next == 0 ? nil : entry.next)
    }
    for partner in rules.partners {
      try Self.check(partner: partner.tenant, roots: partner.roots, owner: head.tenant)
      partners[partner.tenant] = partner.roots
    }
    for entry in rules.skills {
      var list: [Caller] = []
      for rule in entry.callers {
        if rule.rate != 0 { try Self.check(rate: rule.rate) }
        let who = try AgentPattern(rule.who, owner: head.tenant)
        list.append(Caller(who: who, rate: rule.rate == 0 ? nil : rule.rate))
      }
      callers[try Self.skill(entry.skill)] = list
    }
  }

  package static func check(partner: String, roots: [String], owner: String) throws(CredentialError)
  {
    try require(isTenantName(partner), "\(partner.debugDescription) is no tenant's name")
    try require(partner != owner, "the tenant \(owner) cannot be its own partner")
    try require(
      (1...CredentialLimits.partnerRoots).contains(roots.count),
      "a partner has 1 to \(CredentialLimits.partnerRoots) roots")
    try require(
      roots.allSatisfy { Fingerprint.parse($0) == $0 }, "a fingerprint has 64 hexadecimal digits")
  }

  package static func check(rate: Double) throws(CredentialError) {
    try require(
      CredentialLimits.callerRates.contains(rate), "a rate is 0.0001 to 1000000 calls a second")
  }

  /// Returns the messages without their keys, numbers and salt.
  func messages(owner: String) -> (head: EncodedPolicyHead, rules: EncodedPolicyRules) {
    var head = EncodedPolicyHead(tenant: owner, requiresCertificates: requiresCertificates)
    var rules = EncodedPolicyRules()
    for entry in revoked {
      let message = EncodedRevocation(
        agent: entry.agent.description, issuedBeforeUnix: entry.issuedBeforeUnix ?? 0)
      if entry.isSingle {
        head.revokedCredentials.append(message)
      } else if entry.agent.tenant == owner {
        head.revoked.append(message)
      } else {
        rules.revoked.append(message)
      }
    }
    head.generations = generations.inOrder.map {
      EncodedSkillGeneration(
        skill: $0.key.description, active: $0.value.active, next: $0.value.next ?? 0)
    }
    rules.partners = partners.sorted { $0.key < $1.key }.map {
      EncodedPartner(tenant: $0.key, roots: $0.value)
    }
    rules.skills = callers.inOrder.map { skill, list in
      EncodedSkillCallers(
        skill: skill.description,
        callers: list.map { EncodedCallerRule(who: $0.who.description, rate: $0.rate ?? 0) })
    }
    return (head, rules)
  }
}
