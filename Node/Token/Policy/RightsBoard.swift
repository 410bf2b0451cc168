public import Base
internal import Digest
public import Rights

/// The bounds of a `RightsBoard`. The node at which an entry begins applies them, so that all nodes have the same entries.
public enum RightsLimits {
  /// Keys of a board. Beyond them, new bans and heads are refused.
  public static let entries: Int = 200_000
  /// Encoded bytes of all own tenants' policies, and as many of peers' heads. Beyond them, no large policy or head may grow.
  public static let policyBytes: Int = 16 << 20
  /// Bytes that each own tenant's policy may always have, so that no other tenant can keep it from revoking an agent.
  public static let assuredPolicyBytes: Int = 16 << 10
  /// Bytes that the head of each tenant of a peer may always have, for the same reason.
  public static let assuredHeadBytes: Int = 1 << 10
  /// Seconds by which a revocation's `issued_before` may be ahead of the node's clock.
  public static let aheadSeconds: Int64 = 300
  /// Bytes of entries after which a message between nodes ends, and the digests in one message.
  public static let pageBytes: Int = 256 << 10
  public static let pageDigests: Int = 8_192
}

/// A node's replica of all policies and bans: a map of registers that `RightsEntry.joined` merges.
/// docs/internals/trust.md explains it.
///
/// The bounds count encoded bytes. Decoded policies are larger, and are not part of the node's memory budget. A node of 0.3.0
/// replicates and moves a policy's row without enforcing it, and counts as unconfirmed.
public struct RightsBoard: Sendable {
  private struct Item: Sendable {
    let entry: RightsEntry
    let digest: [UInt8]
    let sequence: UInt64
  }

  private var items: [RightsEntry.Key: Item] = [:]
  private var keysByDigest: [[UInt8]: RightsEntry.Key] = [:]
  private var ownKeys: [TenantID: RightsEntry.Key] = [:]
  private var ownBytes: Int = 0
  private var headBytes: Int = 0
  /// The entries as their readers use them.
  public private(set) var table: RightsTable = RightsTable()
  /// The number of the last change. Each process counts its own changes from 1.
  public private(set) var sequence: UInt64 = 0

  public init() {}

  public subscript(key: RightsEntry.Key) -> RightsEntry? { items[key]?.entry }
  public var entries: [RightsEntry] { items.values.map(\.entry) }

  /// The entry for the policy of a tenant of this cluster.
  public func entry(of tenant: TenantID) -> RightsEntry? { ownKeys[tenant].flatMap { self[$0] } }
  public func entry(withDigest digest: [UInt8]) -> RightsEntry? {
    keysByDigest[digest].flatMap { self[$0] }
  }
  public func sequence(of key: RightsEntry.Key) -> UInt64? { items[key]?.sequence }

  /// Returns a version above the key's present one, even if the clock has gone back.
  public func nextVersion(of key: RightsEntry.Key, at wall: Instant) -> RightsEntry.Version {
    let last: RightsEntry.Version = self[key]?.version ?? .init(stamp: 0)
    return .init(era: last.era, stamp: max(wall.nanoseconds, min(last.stamp, .max - 1) + 1))
  }

  public func hasSpace(for entry: RightsEntry) -> Bool {
    let bytes: Int = entry.policy?.encoded.count ?? 0
    let growth: Int = bytes - (self[entry.key]?.policy?.encoded.count ?? 0)
    if entry.key.ownTenant != nil {
      return growth <= 0 || bytes <= RightsLimits.assuredPolicyBytes
        || ownBytes + growth <= RightsLimits.policyBytes
    }
    return (items[entry.key] != nil || items.count < RightsLimits.entries)
      && (growth <= 0 || bytes <= RightsLimits.assuredHeadBytes
        || headBytes + growth <= RightsLimits.policyBytes)
  }

  /// Returns whether the board has changed. An expired entry still removes an older one.
  @discardableResult
  public mutating func merge(_ given: RightsEntry, at wall: Instant) -> Bool {
    let old: RightsEntry? = self[given.key]
    let entry: RightsEntry = old.map(given.joined) ?? given
    if entry == old { return false }
    remove(entry.key)
    if entry.hasExpired(at: wall) { return old != nil }
    sequence += 1
    let digest: [UInt8] = RightsEntry.digest(of: entry.encoded)
    items[entry.key] = Item(entry: entry, digest: digest, sequence: sequence)
    keysByDigest[digest] = entry.key
    if let tenant = entry.key.ownTenant { ownKeys[TenantID(org: tenant)] = entry.key }
    if case .policy(let tenant) = entry.key { setPolicy(entry.policy, of: tenant) }
    if let ban = entry.ban { table.bans[ban.tenant, default: []].append(ban) }
    return true
  }

  /// Drops the expired entries, and returns their keys.
  public mutating func expire(at wall: Instant) -> [RightsEntry.Key] {
    let keys: [RightsEntry.Key] = items.filter { $0.value.entry.hasExpired(at: wall) }.map(\.key)
    for key in keys { remove(key) }
    return keys
  }

  /// Returns the digests of the entries that have changed after a sequence number, up to the change `last`.
  public func changes(after: UInt64, limit: Int) -> (digests: [[UInt8]], last: UInt64) {
    if after >= sequence { return ([], sequence) }
    let last: UInt64 = items.count <= limit ? sequence : min(sequence, after + UInt64(limit))
    let found = items.values.lazy.filter { $0.sequence > after && $0.sequence <= last }
    return (found.sorted { $0.sequence < $1.sequence }.map(\.digest), last)
  }

  /// Returns the entry that removes the policy of a deleted tenant, or of an earlier tenant of its name; nil: none is needed.
  public func removal(of tenant: TenantID, created: Instant, isDeleted: Bool) -> RightsEntry? {
    guard let known = entry(of: tenant), known.policy != nil else { return nil }
    let era: Int64 = known.version.era
    let isOver: Bool = era < created.nanoseconds || isDeleted && era == created.nanoseconds
    return isOver ? RightsEntry(known.key, known.version, .removed) : nil
  }

  private mutating func remove(_ key: RightsEntry.Key) {
    guard let old = items.removeValue(forKey: key) else { return }
    keysByDigest[old.digest] = nil
    if case .policy(let tenant) = key { setPolicy(nil, of: tenant) }
    guard let ban = old.entry.ban, let index = table.bans[ban.tenant]?.firstIndex(of: ban) else {
      return
    }
    table.bans[ban.tenant]?.remove(at: index)
    if table.bans[ban.tenant]?.isEmpty == true { table.bans[ban.tenant] = nil }
  }

  private mutating func setPolicy(_ policy: TenantPolicy?, of tenant: String) {
    let growth: Int = (policy?.encoded.count ?? 0) - (table.policies[tenant]?.encoded.count ?? 0)
    if isOrgName(tenant) { ownBytes += growth } else { headBytes += growth }
    table.policies[tenant] = policy
  }
}
