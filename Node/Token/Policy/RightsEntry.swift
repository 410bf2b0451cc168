internal import Base
internal import Codec
internal import Digest
public import Rights
public import TrustMessages

/// A policy, a ban or the removal of one, as the nodes of a cluster exchange and persist it.
public struct RightsEntry: Sendable, Equatable {
  public enum Key: Sendable, Hashable {
    /// The policy of `tenant`, or its head for `tenant@cluster`.
    case policy(String)
    case ban([UInt8])

    public var bytes: [UInt8] {
      switch self {
      case .policy(let tenant): [UInt8(ascii: "p")] + tenant.utf8
      case .ban(let id): [UInt8(ascii: "b")] + id
      }
    }

    /// The tenant of this cluster whose policy has this key.
    public var ownTenant: String? {
      if case .policy(let tenant) = self, isOrgName(tenant) { tenant } else { nil }
    }
  }

  /// A tenant's policy has the tenant's creation as its era, and the registration of its root as its stamp.
  public struct Version: Sendable, Comparable {
    public var era: Int64
    public var stamp: Int64

    public init(era: Int64 = 0, stamp: Int64) {
      self.era = era
      self.stamp = stamp
    }

    public static func < (a: Version, b: Version) -> Bool { (a.era, a.stamp) < (b.era, b.stamp) }
  }

  public enum Content: Sendable, Equatable {
    case policy(TenantPolicy)
    case ban(Ban)
    case removed
  }

  public var key: Key
  public var version: Version
  public var content: Content
  /// The time at which every node drops the entry; 0: never.
  public var expiresUnix: Int64

  public init(_ key: Key, _ version: Version, _ content: Content, expiresUnix: Int64 = 0) {
    self.key = key
    self.version = version
    self.content = content
    self.expiresUnix = expiresUnix
  }

  public var policy: TenantPolicy? { if case .policy(let value) = content { value } else { nil } }
  public var ban: Ban? { if case .ban(let value) = content { value } else { nil } }

  /// Merges two entries of one key, so that nodes agree however the entries reach them. The later one wins, unless both are
  /// policies of one tenant and root.
  ///
  /// Of two policies, that of the later tenant of a name wins, and then that of the root that was registered later. A deleted
  /// tenant's tombstone wins over all policies of that registration.
  public func joined(with other: RightsEntry) -> RightsEntry {
    var next: RightsEntry = isLater(than: other) ? self : other
    if key.ownTenant != nil, version.era == other.version.era, let policy, let rival = other.policy,
      policy.rootFingerprint == rival.rootFingerprint
    {
      next.content = .policy(policy.joined(with: rival))
    }
    return next
  }

  /// Whether this entry would change the other one.
  public func supersedes(_ other: RightsEntry) -> Bool { joined(with: other) != other }

  private func isLater(than other: RightsEntry) -> Bool {
    if version != other.version { return version > other.version }
    if self == other { return false }
    if (content == .removed) != (other.content == .removed) { return content == .removed }
    if let policy, let old = other.policy, policy.encodedHead != old.encodedHead {
      return policy.isNewer(than: old)
    }
    return other.encoded.lexicographicallyPrecedes(encoded)
  }

  func hasExpired(at wall: Instant) -> Bool { expiresUnix != 0 && expiresUnix <= wall.unixSeconds }

  public var encoded: [UInt8] {
    var message = TrustRightsEntry(era: version.era, stamp: version.stamp, expiresUnix: expiresUnix)
    switch key {
    case .policy(let tenant): message.tenant = tenant
    case .ban(let id): message.banID = id
    }
    message.policy = policy?.encoded ?? []
    message.ban = ban.map {
      TrustStoredBan(
        cause: $0.cause.rawValue, tenant: $0.tenant, agent: $0.agent.text, skill: $0.skill,
        exempt: $0.exempt, liftedUnixMs: $0.liftedUnixMs)
    }
    return message.encoded()
  }

  /// Returns nil for damaged bytes, and for a kind of entry that this version does not know.
  public init?(decoding bytes: [UInt8]) {
    guard let message = try? TrustRightsEntry(decoding: bytes),
      message.tenant.isEmpty != message.banID.isEmpty
    else { return nil }
    key = message.banID.isEmpty ? .policy(message.tenant) : .ban(message.banID)
    version = Version(era: message.era, stamp: message.stamp)
    expiresUnix = message.expiresUnix
    if let ban = message.ban {
      guard message.tenant.isEmpty, let cause = Ban.Cause(rawValue: ban.cause) else { return nil }
      content = .ban(
        Ban(
          cause, tenant: ban.tenant, agent: ban.agent, skill: ban.skill, exempt: ban.exempt,
          liftedUnixMs: ban.liftedUnixMs))
    } else if message.policy.isEmpty {
      content = .removed
    } else {
      guard message.banID.isEmpty, let policy = try? TenantPolicy(decoding: message.policy),
        key.ownTenant == nil || key.ownTenant == policy.tenant && policy.isComplete
      else { return nil }
      content = .policy(policy)
    }
  }

  /// Names an encoded entry in 128 bits, so that a tenant cannot sign two policies that nodes take for one.
  public static func digest(of encoded: [UInt8]) -> [UInt8] { Array(sha256(encoded).prefix(16)) }
}

extension TrustStoredPolicy {
  public init(_ policy: TenantPolicy?) {
    let first: [UInt8] = policy?.encodedForAgents ?? []
    self.init(
      policy: first, serial: policy?.serial ?? 0,
      rivals: Array((policy?.encoded ?? []).dropFirst(first.count)))
  }
}
