public import Base

/// A table that others read incrementally: each change of an entry takes the next revision. A removed entry stays, empty.
public struct RevisionedTable<Value: Equatable & Sendable>: Sendable {
  public struct Entry: Sendable {
    public var key: UInt64
    public var revision: UInt64
    public var value: Value
    public init(key: UInt64, revision: UInt64, value: Value) {
      self.key = key
      self.revision = revision
      self.value = value
    }
  }
  private(set) var entries: [UInt64: Entry] = [:]
  /// The highest of the entries' revisions.
  public private(set) var revision: UInt64 = 0

  /// Makes the table say exactly this; other keys get `empty`.
  mutating func replace(_ values: [UInt64: Value], empty: Value) {
    let removed = entries.values.filter { $0.value != empty && values[$0.key] == nil }
    for entry in removed { set(entry.key, empty) }
    for (key, value) in values where entries[key]?.value != value { set(key, value) }
  }

  private mutating func set(_ key: UInt64, _ value: Value) {
    revision += 1
    entries[key] = Entry(key: key, revision: revision, value: value)
  }

  /// The entries that have changed after a revision, oldest first.
  public func changes(after: UInt64) -> [Entry] {
    if after >= revision { return [] }
    return entries.values.filter { $0.revision > after }.sorted { $0.revision < $1.revision }
  }

  /// Takes changes of the table that this one mirrors.
  mutating func merge(_ changes: [Entry]) {
    for entry in changes where entry.revision > revision {
      entries[entry.key] = entry
      revision = entry.revision
    }
  }
}

/// The reports of all nodes on their tenants' limits, stored bytes and skills, by the hash of the org. From them each node
/// decides by itself which tenants are full, and which retention applies.
///
/// The hash is used because a SLIM name has nothing else of its org. A node never drops a message because its information is
/// incomplete: a tenant's retention only tightens the node's, and expires with its owner's silence. Limits of stored bytes
/// stay.
///
/// Another node's totals are up to a second old, and those of another region up to 2 s older. A full tenant's MLS commits are
/// refused like its messages, but the retry of a stored message gets its original acknowledgement.
public struct LimitBoard: Sendable {
  /// A node's retention rules expire when it has been silent for this long: an operator may have relaxed them.
  public static let retentionLife = Interval.seconds(10)
  /// A node has missed two readings.
  static let silence = Interval.seconds(3)

  public struct Limited: Equatable, Sendable {
    public var tenant: TenantID
    public var limits: TenantLimits
    /// Its own limit of skills; 0: none.
    public var skills: UInt64
    public init(_ tenant: TenantID, _ limits: TenantLimits, skills: UInt64 = 0) {
      self.tenant = tenant
      self.limits = limits
      self.skills = skills
    }
  }

  /// The tables of one node.
  public struct Tables: Sendable {
    /// Names the process that numbered the revisions.
    public var run: UInt64
    public var limits = RevisionedTable<Limited>()
    public var stored = RevisionedTable<UInt64>()
    public var skills: RevisionedTable<UInt64> = RevisionedTable()
    /// Monotonic.
    var readAt = Instant.zero
    /// The number of slots that the node owned then.
    var slots = 0
  }

  private let own: NodeID
  private var byNode: [NodeID: Tables]

  /// `run`: random.
  public init(own: NodeID, run: UInt64) {
    self.own = own
    byNode = [own: Tables(run: run)]
  }

  public func tables(of node: NodeID) -> Tables { byNode[node] ?? Tables(run: 0) }

  public mutating func setOwn(limits: [UInt64: Limited]) {
    byNode[own]!.limits.replace(limits, empty: Limited(.none, .unlimited))
  }

  public mutating func setOwn(stored: [UInt64: UInt64]) {
    byNode[own]!.stored.replace(stored, empty: 0)
  }

  public mutating func setOwn(skills: [UInt64: UInt64]) {
    byNode[own]!.skills.replace(skills, empty: 0)
  }

  /// Takes a page of another node's tables; that of a new run begins at their start.
  public mutating func receive(
    limits: [RevisionedTable<Limited>.Entry], stored: [RevisionedTable<UInt64>.Entry],
    skills: [RevisionedTable<UInt64>.Entry] = [], run: UInt64, from node: NodeID, slots: Int,
    at now: Instant
  ) {
    invariant(node != own, "a node reads its own limits")
    if byNode[node]?.run != run { byNode[node] = Tables(run: run) }
    byNode[node]!.limits.merge(limits)
    byNode[node]!.stored.merge(stored)
    byNode[node]!.skills.merge(skills)
    byNode[node]!.readAt = now
    byNode[node]!.slots = slots
  }

  /// Takes the number of slots of each owner, and forgets other nodes. Forgets the counts of a silent node that has lost some
  /// of its slots too: their new owners count them, and a sum that is too high would refuse messages.
  public mutating func receive(slots: [NodeID: Int], at now: Instant) {
    for (node, table) in byNode where node != own {
      guard let count = slots[node] else {
        byNode[node] = nil
        continue
      }
      if count < table.slots, now - table.readAt >= Self.silence {
        byNode[node]!.stored = RevisionedTable()
        byNode[node]!.skills = RevisionedTable()
      }
    }
  }

  /// An org's bytes on all nodes.
  public func stored(_ org: UInt64) -> UInt64 {
    byNode.values.reduce(0) { $0 &+ ($1.stored.entries[org]?.value ?? 0) }
  }

  /// Each org's skills on the other nodes.
  public var skillsElsewhere: [UInt64: UInt64] {
    var sums: [UInt64: UInt64] = [:]
    for (node, table) in byNode where node != own {
      for (org, entry) in table.skills.entries where entry.value > 0 {
        sums[org, default: 0] &+= entry.value
      }
    }
    return sums
  }

  /// The number of orgs with bytes on any node.
  public var storingOrgCount: Int {
    Set(byNode.values.flatMap { $0.stored.entries.values.filter { $0.value > 0 }.map(\.key) }).count
  }

  /// The limits of an org by the tables of the node that has its tenant.
  public func limits(_ org: UInt64, at owner: NodeID) -> TenantLimits {
    byNode[owner]?.limits.entries[org]?.value.limits ?? .unlimited
  }

  /// The orgs that have reached their limit of stored bytes, the limits of those with a retention, and the limits of skills
  /// and of stored bytes. Only the word of the node that owns a tenant counts.
  public func decide(
    at now: Instant, owner: (TenantID) -> NodeID
  ) -> (
    full: Set<UInt64>, retaining: [UInt64: TenantLimits], skillLimits: [UInt64: UInt64],
    storageLimits: [UInt64: UInt64]
  ) {
    var storageLimits: [UInt64: UInt64] = [:]
    var skillLimits: [UInt64: UInt64] = [:]
    var full: Set<UInt64> = []
    var retaining: [UInt64: TenantLimits] = [:]
    for (node, table) in byNode {
      let isCurrent = node == own || now - table.readAt < Self.retentionLife
      for (org, entry) in table.limits.entries where owner(entry.value.tenant) == node {
        let limits = entry.value.limits
        if limits.storedBytes > 0, stored(org) >= limits.storedBytes { full.insert(org) }
        if limits.storedBytes > 0 { storageLimits[org] = limits.storedBytes }
        if entry.value.skills > 0 { skillLimits[org] = entry.value.skills }
        if isCurrent, limits.hasRetention, !limits.isRetentionPaused { retaining[org] = limits }
      }
    }
    return (full, retaining, skillLimits, storageLimits)
  }
}
