public import Base

/// All that a node or an agent knows about rights, and the one function that decides a call from it. A refusal wins.
public struct RightsTable: Sendable, Equatable {
  public enum Occasion: Sendable, Equatable {
    /// The agent acts at this time.
    case live(atUnix: Int64)
    /// A stored call is judged. It outlasts its caller's certificate, but not a revocation, whatever its time.
    case stored(createdUnixMs: Int64)
  }

  /// The rules for one call that are stored outside of policies. A reader that does not know one leaves its default.
  public struct Grants: Sendable, Equatable {
    /// The option `callers` of the skill's workers; empty: they state none.
    public var workerCallers: [String]
    /// The skill is exported to the caller's tenant, if that is a peer's.
    public var isExported: Bool
    /// The patterns of the caller's API key cover the skill.
    public var isWithinKey: Bool
    /// Only the worker can learn the caller's name, so any rule for the caller's tenant admits the call so far.
    public var isNameSealed: Bool = false

    public init(workerCallers: [String] = [], isExported: Bool = true, isWithinKey: Bool = true) {
      self.workerCallers = workerCallers
      self.isExported = isExported
      self.isWithinKey = isWithinKey
    }
  }

  /// By `tenant` or `tenant@cluster`. The table's owner has checked each policy's root. The policy of a tenant whose skills are
  /// judged is complete.
  public var policies: [String: TenantPolicy] = [:]
  /// By `Ban.tenant`.
  public var bans: [String: [Ban]] = [:]

  public init() {}

  /// Returns the rule by which the agent's own tenant no longer stands behind it; nil: there is none.
  public func dismissal(of party: Party, _ occasion: Occasion) -> Ruling? {
    let policy: TenantPolicy? = policies[party.tenant]
    if let entry = policy?.revocation(ofAgent: party.name, issuedUnix: party.issuedUnix) {
      return .revoked(by: party.tenant, entry)
    }
    guard case .live(let now) = occasion else { return nil }
    if let policy, !party.root.isEmpty, party.root != policy.rootFingerprint {
      return .wrongRoot(by: party.tenant)
    }
    return party.expiresUnix != 0 && now > party.expiresUnix
      ? .expired(atUnix: party.expiresUnix) : nil
  }

  /// Returns the rule by which the agent may neither call nor serve; nil: there is none.
  public func exclusion(of party: Party, _ occasion: Occasion) -> Ruling? {
    if let dismissal = dismissal(of: party, occasion) { return dismissal }
    guard case .live = occasion, party.root.isEmpty else { return nil }
    return policies[party.tenant]?.terms.requiresCertificates == true ? .noCertificate : nil
  }

  /// Whether a tenant of this cluster has revoked an agent, which may be its guest.
  package func isRevoked(_ party: Party, by host: String) -> Bool {
    policies[host]?.revocation(of: party) != nil
  }

  /// Decides whether the agent may call a skill of this cluster.
  public func decide(
    _ party: Party, calling queue: QueueName, _ grants: Grants, _ occasion: Occasion
  )
    -> Ruling
  {
    if let exclusion = exclusion(of: party, occasion) { return exclusion }
    let policy: TenantPolicy? = policies[queue.tenant]
    if let entry = policy?.revocation(of: party) { return .revoked(by: queue.tenant, entry) }
    let list: AgentTable<PolicyTerms.Caller>? = policy?.callers(of: queue.skill)
    let rule: PolicyTerms.Caller? =
      list?.matches(party).first ?? (grants.isNameSealed ? list?.anyValue(for: party) : nil)
    if list != nil, rule == nil { return .notListed }
    if let ban = ban(of: party, calling: queue, isListed: rule != nil, occasion) {
      return .banned(ban)
    }
    if !party.root.isEmpty, policy?.terms.partners[party.tenant]?.contains(party.root) == false {
      return .wrongRoot(by: queue.tenant)
    }
    guard grants.isWithinKey else { return .outsideKey }
    if party.tenant == queue.tenant { return rule.map { .listed($0) } ?? .ownTenant }
    if party.isOfPeer {
      guard grants.isExported else { return .notExported }
    } else if rule == nil || !grants.workerCallers.isEmpty {
      guard grants.workerCallers.contains(where: { $0 == party.tenant || $0 == "*" }) else {
        return .closedByWorkers
      }
    }
    return rule.map { .listed($0) } ?? .openToTenant
  }

  /// A ban that cancels calls has precedence over a suspension. A rule is an export of its own, which outlasts any other.
  private func ban(of party: Party, calling queue: QueueName, isListed: Bool, _ occasion: Occasion)
    -> Ban?
  {
    if bans.isEmpty { return nil }
    var candidates: [Ban] = bans[party.tenant] ?? []
    if party.isOfPeer { candidates += bans[accountName(of: party.tenant)] ?? [] }
    let found: [Ban] = candidates.filter {
      !(isListed && $0.cause == .unexported) && $0.covers(party, calling: queue, occasion)
    }
    return found.first { $0.cause != .suspended } ?? found.first
  }
}
