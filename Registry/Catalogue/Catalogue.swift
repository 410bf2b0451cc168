public import Base
public import ChannelMessages
internal import Codec
public import Registry
internal import SkillRecords

/// One node's copy of the catalogue, and its part in keeping all copies true (docs/internals/catalogue.md).
///
/// The node *claims* the skills whose queues it hosts, and sees to it that the record in force of each is its own and equals the
/// claim. An item that it owns by the ring but does not claim is an *orphan*, about which it asks the queues.
public struct Catalogue: Sendable {
  /// Who answers for a name, by the ring.
  public enum Owner: Sendable {
    case thisNode
    case anotherNode
    /// A node whose version has no catalogue, and that would leave the item stale.
    case olderNode
  }

  /// Names whose owner one tick looks up. Each costs a SHA-256.
  private static let lookupsPerTick = 2_000
  private static let reviewInterval = Interval.milliseconds(500)
  /// An orphan whose queue has not answered for so long is shown without workers.
  private static let answerTimeout = Interval.seconds(3)

  private struct Claim: Sendable {
    /// With schemas of any size.
    var item: CatalogueItem
    var wasIssued = false
  }

  /// The records. Gossip merges into it; call `takeChanges` afterwards.
  public var registry: Registry
  private let settings: CatalogueSettings
  private var term: UInt64 = 0
  private var claims: [String: Claim] = [:]
  /// The items that callers see: the live records, and those in `dropped`.
  private var items: [String: CatalogueItem] = [:]
  private var dropped: DroppedItems
  private var changes: [String] = []
  private var budget: CatalogueBudget
  private var disputes = Disputes()
  /// Names whose owner is still to be looked up.
  private var unchecked: [String] = []
  /// With the times at which they were found.
  private var orphans: [String: Instant] = [:]
  private var nextReview: Instant
  /// Some item has shrunk since `overBudget` was last tried.
  private var hasFreedSpace = false
  /// Claims that are listed by name alone, or not at all.
  public private(set) var overBudget: Set<String> = []
  /// The names with `@` that are shown or claimed.
  public private(set) var imports: Set<String> = []
  /// Records and tombstones that this node has issued.
  public private(set) var issued = 0

  public init(origin: String, seed: UInt64, settings: CatalogueSettings = .init(), at now: Now) {
    var limits = RegistrySettings(relayID: origin, seed: seed)
    limits.holdsDocuments = true
    limits.tombstoneLife = settings.tombstoneLife
    limits.tombstoneCapacity = settings.tombstones
    registry = Registry(settings: limits, at: now)
    registry.finishLoading(at: now)
    self.settings = settings
    dropped = DroppedItems(settings)
    budget = CatalogueBudget(settings)
    nextReview = now.monotonic
  }

  // MARK: reading

  public var count: Int { items.count }
  /// The sum that `CatalogueSettings.totalBytes` bounds.
  public var bytes: Int { budget.total }
  /// False: one tick a second is enough.
  public var hasWork: Bool {
    !unchecked.isEmpty || !orphans.isEmpty || !disputes.isEmpty || !dropped.isEmpty
  }

  /// A skill as callers see it, with its small schemas.
  public func item(_ name: String) -> CatalogueItem? { items[name] }

  /// A skill that this node claims, with the schemas that it was given.
  public func claimedItem(_ name: String) -> CatalogueItem? { claims[name]?.item }

  /// The names whose `item` has changed since the last call. A name may repeat.
  public mutating func takeChanges(at now: Now) -> [String] {
    applyRecords(at: now)
    return exchange(&changes, with: [])
  }

  // MARK: inputs

  /// While this node is loading its queues after a start, the others go on showing the items of its last run.
  public mutating func setLoading(_ isLoading: Bool, at now: Now) {
    let marker = DroppedItems.markerPrefix + registry.settings.relayID
    registry.issue(marker, document: isLoading ? [1] : nil, term: term, at: now)
  }

  /// This node answers for the skill, and this is its state. Repeating a claim issues nothing.
  public mutating func claim(_ item: CatalogueItem, at now: Now) {
    guard let name = item.entry?.name, !name.isEmpty, claims[name]?.item != item else { return }
    claims[name, default: Claim(item: item)].item = item
    orphans[name] = nil
    updateImports(name)
    enforceClaim(name, at: now)
    applyRecords(at: now)
  }

  /// This node answers for the name, and no such skill is listed.
  public mutating func remove(_ name: String, at now: Now) {
    release(name)
    guard items[name] != nil, mayReplace(name, at: now) else { return }
    issue(name, nil, at: now)
    applyRecords(at: now)
  }

  /// This node has ceased to answer for the skill. Its item stays until the next owner decides.
  public mutating func release(_ name: String) {
    guard claims.removeValue(forKey: name) != nil else { return }
    overBudget.remove(name)
    disputes.close(name)
    updateImports(name)
    unchecked.append(name)
  }

  /// The owners of names may have changed. `term` is the revision of the ring map.
  public mutating func receiveOwners(term: UInt64) {
    self.term = term
    if settings.plant != .orphansRetained { unchecked = items.keys.sorted() }
  }

  /// Returns the orphans to ask about. The answer is `claim` or `remove`; without one, the question is repeated.
  public mutating func receiveTick(at now: Now, owner: (String) -> Owner) -> [String] {
    let batch = Array(unchecked.suffix(Self.lookupsPerTick))
    unchecked.removeLast(batch.count)
    for name in batch.sorted() { lookUp(name, owner, at: now) }
    guard now.monotonic >= nextReview else { return [] }
    nextReview = now.monotonic + Self.reviewInterval
    registry.receiveTick(at: now)
    for name in dropped.expired(at: now.monotonic) { show(name, nil) }
    let retried = exchange(&hasFreedSpace, with: false) ? overBudget.sorted() : []
    for name in disputes.names + retried {
      enforceClaim(name, at: now)
      applyRecords(at: now)
    }
    return orphans.keys.sorted().filter { lookUp($0, owner, at: now) }
  }

  // MARK: orphans

  /// Returns whether the name is an orphan of this node.
  @discardableResult
  private mutating func lookUp(_ name: String, _ owner: (String) -> Owner, at now: Now) -> Bool {
    guard claims[name] == nil else { return false }
    guard items[name] != nil, case let owner = owner(name), owner != .anotherNode else {
      orphans[name] = nil
      disputes.close(name)
      return false
    }
    let since = orphans[name] ?? now.monotonic
    orphans[name] = since
    if owner == .thisNode, now.monotonic >= since + Self.answerTimeout {
      clearWorkers(name, at: now)
    }
    if owner == .olderNode { remove(name, at: now) }
    return owner == .thisNode
  }

  /// No worker is attached to a queue that cannot be loaded. A peer's skill has its queue elsewhere.
  private mutating func clearWorkers(_ name: String, at now: Now) {
    guard var item = items[name], item.entry?.regions.isEmpty == false, !imports.contains(name),
      mayReplace(name, at: now)
    else { return }
    item.entry?.regions = []
    issue(name, item, at: now)
    applyRecords(at: now)
  }

  // MARK: issuing

  private mutating func enforceClaim(_ name: String, at now: Now) {
    guard let claim = claims[name] else { return }
    let wanted = fit(claim.item, name)
    let held = registry.record(of: name)
    let isOwn = held?.stamp.origin == registry.settings.relayID
    if wanted == items[name], isOwn || wanted == nil {
      disputes.close(name)
    } else if mayReplace(name, at: now) {
      issue(name, wanted, at: now)
    } else {
      return
    }
    claims[name]?.wasIssued = true
  }

  private mutating func mayReplace(_ name: String, at now: Now) -> Bool {
    guard let held = registry.record(of: name), held.stamp.origin != registry.settings.relayID,
      settings.plant != .termsIgnored
    else { return true }
    return disputes.mayReplace(
      name, ofTerm: held.term, inTerm: term, wasOutbid: claims[name]?.wasIssued == true,
      at: now.monotonic)
  }

  private mutating func issue(_ name: String, _ item: CatalogueItem?, at now: Now) {
    registry.issue(name, document: item?.encoded(), term: term, at: now)
    issued += 1
    disputes.close(name)
    show(name, item)
  }

  /// Returns as much of a claim as is gossiped: no large schemas, and within the budget.
  private mutating func fit(_ claimed: CatalogueItem, _ name: String) -> CatalogueItem? {
    var item = claimed
    if let schemas = claimed.schemas {
      if schemas.input.count > RecordLimits.gossipedSchemaBytes { item.schemas?.input = [] }
      if schemas.output.count > RecordLimits.gossipedSchemaBytes { item.schemas?.output = [] }
    }
    // A skill does not lose its record because a worker or a caller was added.
    let hasSameRecord = item.entry?.signed == items[name]?.entry?.signed
    if fits(item, name, usingReserve: hasSameRecord) {
      overBudget.remove(name)
      return item
    }
    overBudget.insert(name)
    item.schemas = nil
    item.entry?.signed = nil
    item.entry?.exportDescription = ""
    item.entry?.exportTags = [:]
    return fits(item, name, usingReserve: true) ? item : nil
  }

  private func fits(_ item: CatalogueItem, _ name: String, usingReserve: Bool) -> Bool {
    item.encodedSize <= Record.documentBytes
      && budget.allows(cost(item) - cost(items[name]), for: name, usingReserve: usingReserve)
  }

  private func cost(_ item: CatalogueItem?) -> Int {
    guard let item else { return 0 }
    let labels = item.entry.map { $0.callers.count + $0.exportTags.count } ?? 0
    return item.encodedSize + CatalogueBudget.overheadBytes
      + max(0, labels - CatalogueBudget.freeLabels) * CatalogueBudget.labelBytes
  }

  // MARK: showing

  private mutating func applyRecords(at now: Now) {
    while case let names = registry.takeChangedDocuments(), !names.isEmpty {
      for name in names { applyRecord(name, at: now) }
    }
  }

  private mutating func applyRecord(_ name: String, at now: Now) {
    if name.hasPrefix(DroppedItems.markerPrefix) {
      let isLive = registry.record(of: name)?.document != nil
      return dropped.receiveMarker(name, isLive: isLive, at: now.monotonic)
    }
    if let record = registry.record(of: name) {
      let item = record.document.flatMap { try? CatalogueItem(decoding: $0) }
      show(name, item?.entry?.name == name ? item : nil)
    } else if settings.plant == .noGracePeriod {
      show(name, nil)
    } else if items[name] != nil {
      dropped.add(name, at: now.monotonic)
    }
    if claims[name] == nil {
      if items[name] != nil { unchecked.append(name) }
    } else if settings.plant != .staleRecordRetained {
      enforceClaim(name, at: now)
    }
  }

  private mutating func show(_ name: String, _ item: CatalogueItem?) {
    dropped.remove(name)
    guard item != items[name] else { return }
    let growth = cost(item) - cost(items[name])
    budget.add(growth, for: name)
    if growth < 0 { hasFreedSpace = true }
    items[name] = item
    updateImports(name)
    changes.append(name)
  }

  private mutating func updateImports(_ name: String) {
    guard name.utf8.contains(UInt8(ascii: "@")) else { return }
    if items[name] == nil, claims[name] == nil {
      imports.remove(name)
    } else {
      imports.insert(name)
    }
  }
}
