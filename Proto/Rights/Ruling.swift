public import Base

/// The rule that has decided whether an agent may call or serve.
public enum Ruling: Sendable, Equatable {
  /// No policy lists the skill's callers, and the agent belongs to the skill's tenant.
  case ownTenant
  /// No policy lists the skill's callers, and the skill's workers or an export admit the agent's tenant.
  case openToTenant
  case listed(PolicyTerms.Caller)

  case expired(atUnix: Int64)
  /// `by`: the tenant whose policy has the entry.
  case revoked(by: String, PolicyTerms.Revocation)
  /// The skill's tenant has revoked a worker that has saved a state of the call.
  case revokedAuthor
  case banned(Ban)
  case noCertificate
  /// `by`: the tenant whose policy expects another root.
  case wrongRoot(by: String)
  case notListed
  /// The workers' `callers` do not admit the agent's tenant.
  case closedByWorkers
  case notExported
  /// The patterns of the agent's API key do not cover the skill.
  case outsideKey

  public var isAllowed: Bool {
    switch self {
    case .ownTenant, .openToTenant, .listed: true
    default: false
    }
  }

  /// Whether somebody has taken the right away, so that the agent's stored calls are cancelled. After other refusals they wait.
  public var cancelsStoredCalls: Bool {
    switch self {
    case .revoked, .revokedAuthor, .notListed: true
    case .banned(let ban): ban.cause != .suspended
    default: false
    }
  }

  /// The rule as a sentence. It names no other agent, but may show that a skill exists.
  public func text(for party: Party, skill: String) -> String {
    switch self {
    case .ownTenant:
      return "no policy lists the callers of \(skill), so all agents of its tenant may call it"
    case .openToTenant:
      return party.isOfPeer
        ? "\(skill) is exported to \(party.tenant)"
        : "the workers of \(skill) have \(party.tenant) in their `callers`"
    case .listed(let rule): return "the policy lists \(rule.who) as a caller of \(skill)"
    case .expired(let time):
      return ReleasedTexts.certificateExpired + "\(party.text) expired at \(timeText(time))"
    case .revoked(let tenant, _): return "the policy of \(tenant) revokes \(party.text)"
    case .revokedAuthor: return "a worker that is now revoked has saved the call's state"
    case .banned(let ban) where ban.cause == .unexported:
      return "the export of \(skill) to \(party.tenant) was withdrawn"
    case .banned(let ban):
      return "an operator has \(ban.cause.rawValue) \(ban.agent == "" ? ban.tenant : party.text)"
    case .noCertificate:
      return
        "the policy of \(party.tenant) requires a certificate, and \(party.text) has shown none"
    case .wrongRoot(let tenant):
      return "the policy of \(tenant) does not trust the root \(party.root) for \(party.tenant)"
    case .notListed: return "the policy does not list \(party.text) as a caller of \(skill)"
    case .closedByWorkers: return "no skill \(skill) is open to tenant \(party.tenant)"
    case .notExported: return "no skill \(skill) is exported to \(party.tenant)"
    case .outsideKey: return "the API key of \(party.text) may not call \(skill)"
    }
  }

  /// The error for a refused agent. Another tenant cannot tell a skill that omits it from a skill that does not exist.
  public func fault(for party: Party, skill: String) -> Fault {
    switch self {
    case .revoked: return Fault(.keyRevoked, text(for: party, skill: skill))
    case .expired:
      return Fault(.tokenExpired, text(for: party, skill: skill), reason: .certificateExpired)
    case .notListed where !skill.hasPrefix(party.tenant + "/"):
      let general: Ruling = party.isOfPeer ? .notExported : .closedByWorkers
      return general.fault(for: party, skill: skill)
    default: return Fault(.forbidden, text(for: party, skill: skill))
    }
  }
}
