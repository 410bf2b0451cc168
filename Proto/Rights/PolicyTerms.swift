import Base

/// Everything that the holder of a root decides in a policy.
public struct PolicyTerms: Sendable, Equatable {
  public struct Revocation: Sendable, Equatable {
    public var agent: AgentPattern
    /// nil: all credentials are revoked, also future ones.
    public var issuedBeforeUnix: Int64?
    /// Only the credential from the last second before that time is revoked, with its renewals.
    public internal(set) var isSingle: Bool = false

    public init(agent: AgentPattern, issuedBeforeUnix: Int64?) {
      self.agent = agent
      self.issuedBeforeUnix = issuedBeforeUnix
    }

    /// Revokes one credential of the tenant's own.
    public init(agent: AgentPattern, issuedAtUnix: Int64) {
      self.init(agent: agent, issuedBeforeUnix: issuedAtUnix + 1)
      isSingle = true
    }

    public func covers(issuedUnix: Int64) -> Bool {
      let end: Int64 = issuedBeforeUnix ?? .max
      return isSingle ? issuedUnix == end - 1 : issuedUnix < end
    }

    /// A policy has one entry for each subject.
    package struct Subject: Hashable {
      let agent: AgentPattern
      let issuedAtUnix: Int64?
    }

    package var subject: Subject { Subject(agent: agent, issuedAtUnix: issuedAtUnix) }
    /// The first issue of the one credential; nil: the entry is not a single one.
    public var issuedAtUnix: Int64? { isSingle ? issuedBeforeUnix.map { $0 - 1 } : nil }
  }

  public struct Caller: Sendable, Equatable {
    public var who: AgentPattern
    /// Calls a second to one skill, of all agents that this rule admits together; nil: no limit.
    public var rate: Double?

    public init(who: AgentPattern, rate: Double? = nil) {
      self.who = who
      self.rate = rate
    }
  }

  /// The generations of a skill's secrets.
  public struct Generation: Sendable, Equatable {
    /// New queue keys have at least this generation.
    public var active: UInt32
    /// New credentials hold this generation too, which is above `active`; nil: no rotation is under way.
    public var next: UInt32?

    public init(active: UInt32 = 1, next: UInt32? = nil) {
      self.active = active
      self.next = next
    }
  }

  public var revoked: [Revocation] = []
  /// The fingerprints of other tenants' roots, by `tenant` or `tenant@cluster`.
  public var partners: [String: [String]] = [:]
  /// By skill. The narrowest pattern applies. A skill without an entry follows its workers' `callers` and its exports.
  public var callers: [NamePattern: [Caller]] = [:]
  /// By skill. The highest generation of all matching patterns applies.
  public var generations: [NamePattern: Generation] = [:]
  /// The tenant's agents cannot call or serve unless they have shown their certificates to the relay.
  public var requiresCertificates: Bool = false

  public init() {}

  /// Returns the pattern for a skill's name without its tenant, or for a prefix and `*`.
  public static func skill(_ text: String) throws(CredentialError) -> NamePattern {
    let pattern = try NamePattern(text)
    try require(
      QueueName(tenant: "any", skill: pattern.name ?? text.dropLast() + "x") != nil,
      "\(text.debugDescription) is no skill: write 1 to 128 letters, digits or ._-: without the tenant"
    )
    return pattern
  }
}

extension Dictionary where Key == NamePattern {
  /// The entries in the order of their patterns' texts.
  package var inOrder: [(key: NamePattern, value: Value)] {
    sorted { $0.key.description < $1.key.description }
  }
}
