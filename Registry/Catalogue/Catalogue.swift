public import Base
public import ChannelMessages
public import Registry
public import SkillItems

/// One node's copy of the catalogue, and its part in keeping all copies true (docs/internals/catalogue.md).
///
/// The node *claims* the skills whose queues it hosts, and sees to it that the record in force of each is its own and equals the
/// claim. An item that it owns by the ring but does not claim is an *orphan*, about which it asks the queues.
///
/// An item has no TTL, and stays visible while its issuer is silent. The issuer alone applies the bounds of
/// `CatalogueBudget`, because nodes that refused each other's records would never become equal. A slot whose owner runs
/// version 0.2.0 has its items removed by any node: the skills can still be called, and are listed again once that owner is
/// upgraded.
public struct Catalogue: Sendable {
  /// Who answers for a name, by the ring.
  public enum Owner: Sendable {
    case thisNode
    case anotherNode
    /// A node whose version has no catalogue, and that would leave the item stale.
    case olderNode
  }

  /// The names that one tick handles for each of its jobs. Looking up an owner costs a SHA-256, and a question loads a queue.
  public static let batchNames: Int = 256
  private static let reviewInterval = Interval.milliseconds(500)
  /// An orphan whose queue has not answered for so long is shown without workers.
  private static let answerTimeout = Interval.seconds(3)

  private struct Claim: Sendable {
    /// As much of the queue's report as is gossiped; nil: not even the name fits.
    var item: StoredItem?
    var wasIssued = false
  }

  /// The records. Gossip merges into it; call `takeChanges` afterwards.
  public var registry: Registry
  private let settings: CatalogueSettings
  private var term: UInt64 = 0
  private var claims: NameMap<Claim>
  /// The items that callers see: the live records, and those in `dropped`.
  private var items: NameMap<StoredItem>
  private var dropped: DroppedItems
  private var changes: [String] = []
  /// Names whose records have changed, and whose items have yet to follow.
  private var unapplied: [String] = []
  private var disputes: Disputes
  /// Names whose owner is still to be looked up, and the pass over `items` that looks up all.
  private var unchecked: [String] = []
  private var ownerSweep = NameSweep()
  /// With the times at which they were found.
  private var orphans: NameMap<Instant>
  private var orphanSweep = NameSweep()
  private var nextReview: Instant
  /// The items come from the store, and no other node has confirmed them. An orphan may then be an outdated item under an
  /// outdated ring map, and issuing it would replace its present owner's record.
  private var awaitsGossip: Bool = false
  /// Set until each stored item has been claimed, removed, or left to another node; at the latest until this time.
  private var unconfirmedUntil: Instant?
  /// When the marker is issued again; nil: this node is not loading.
  private var markerDueAt: Instant?

  private var budget: CatalogueBudget
  private var capacities: NodeCapacities
  private var shortages = Shortages()
  /// The pass over `claims` that cuts down excessive shares.
  private var excessSweep = NameSweep()
  /// The budget has changed since its last review, or that review has asked for records.
  private var isBudgetDue: Bool = false
  private var memoryGrowth: [String: Int] = [:]
  /// The names with `@` that are shown or claimed.
  public private(set) var imports: Set<String> = []
  /// Records and tombstones that this node has issued.
  public private(set) var issued = 0

  /// `readRows` passes the stored rows of this origin, in the order of their keys, to its argument.
  public init(
    origin: String, seed: UInt64, settings: CatalogueSettings = .init(), at now: Now,
    readRows: ((_ key: [UInt8], _ value: [UInt8]) -> Void) -> Void = { _ in }
  ) {
    var limits = RegistrySettings(relayID: origin, seed: seed)
    limits.holdsDocuments = true
    limits.tombstoneLife = settings.tombstoneLife
    limits.tombstoneCapacity = settings.tombstones
    registry = Registry(settings: limits, at: now)
    self.settings = settings
    claims = NameMap(seed: seed)
    items = NameMap(seed: seed)
    orphans = NameMap(seed: seed)
    disputes = Disputes(seed: seed)
    dropped = DroppedItems(settings, seed: seed)
    budget = CatalogueBudget(capacity: settings.capacityBytes)
    capacities = NodeCapacities(own: settings.capacityBytes)
    nextReview = now.monotonic
    readRows { key, value in
      guard let name = registry.loadDocumentRow(key: key, value: value, at: now) else { return }
      applyRecord(name, at: now)
    }
    registry.finishLoading(at: now)
    if !items.isEmpty { unconfirmedUntil = now.monotonic + settings.loadPeriod }
    awaitsGossip = !items.isEmpty && settings.plant != .storedItemsIssued
  }

  // MARK: reading

  public var count: Int { items.count }
  /// The cost of all items.
  public var bytes: Int { budget.total }
  /// The bound of `bytes`: the capacity of the cluster's smallest node.
  public var capacityBytes: Int { budget.capacity }
  /// The number of claims that are listed by name alone or not at all, and one of them.
  public var overBudget: (count: Int, example: String?) { (shortages.count, shortages.example) }
  /// False: one tick a second is enough.
  public var hasWork: Bool {
    !unchecked.isEmpty || !orphans.isEmpty || !disputes.isEmpty || !dropped.isEmpty
      || !ownerSweep.isFinished || !excessSweep.isFinished || !unapplied.isEmpty
  }

  /// Some items come from the store, and their queues or peers have yet to confirm them.
  public var hasUnconfirmedItems: Bool { unconfirmedUntil != nil }

  /// A skill as callers see it, with its small schemas.
  public func item(_ name: String) -> CatalogueItem? { items[name]?.decoded() }

  public func storedItem(_ name: String) -> StoredItem? { items[name] }

  /// A skill that this node claims, with its small schemas.
  public func claimedItem(_ name: String) -> CatalogueItem? { claims[name]?.item?.decoded() }

  public func isClaimed(_ name: String) -> Bool { claims[name] != nil }

  /// The tenant of a name, or `@cluster` for a peer's skill.
  public static func share(of name: String) -> String { CatalogueBudget.share(of: name) }

  /// Whether that node has yet to list some of its skills after its start.
  public func isLoading(_ origin: String) -> Bool {
    registry.record(of: DroppedItems.markerPrefix + origin)?.isTombstone == false
  }

  /// The names whose `item` has changed since the last call. A name may repeat.
  public mutating func takeChanges(at now: Now) -> [String] {
    applyRecords(at: now)
    return exchange(&changes, with: [])
  }

  /// By tenant or `@cluster`, the change of its memory since the last call.
  public mutating func takeMemoryGrowth() -> [String: Int] { exchange(&memoryGrowth, with: [:]) }

  // MARK: inputs

  /// While this node is loading its queues after a start, the others go on showing the items of its last run.
  public mutating func setLoading(_ isLoading: Bool, at now: Now) {
    let marker = DroppedItems.markerPrefix + registry.settings.relayID
    registry.issue(marker, document: isLoading ? [1] : nil, term: term, at: now)
    markerDueAt = isLoading ? now.monotonic + settings.markerInterval : nil
  }

  /// Takes the origins of the ring's other nodes, and tells them this node's capacity.
  public mutating func setOtherNodes(_ origins: [String], at now: Now) {
    capacities.members = origins
    updateCapacity()
    announceCapacity(at: now)
  }

  /// An exchange with another node has ended since the start, or there is no node to ask.
  public mutating func receiveCatchUp() {
    if exchange(&awaitsGossip, with: false) { ownerSweep.begin() }
  }

  /// This node answers for the skill, and this is its state. Repeating a claim issues nothing.
  public mutating func claim(_ item: CatalogueItem, at now: Now) {
    guard let name = item.entry?.name, !name.isEmpty else { return }
    orphans[name] = nil
    setClaim(name, to: fit(item.withoutLargeSchemas, name), at: now)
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
    guard claims.remove(name) != nil else { return }
    setShortage(name, to: nil)
    disputes.close(name)
    updateImports(name)
    unchecked.append(name)
  }

  /// The owners of names may have changed. `term` is the revision of the ring map.
  public mutating func receiveOwners(term: UInt64) {
    self.term = term
    if settings.plant != .orphansRetained { ownerSweep.begin() }
  }

  /// Returns the skills to ask about: orphans, and those for whose records there is space again. The answer is `claim` or
  /// `remove`; without one, the question is repeated. The work does not grow with the catalogue.
  public mutating func receiveTick(
    at now: Now, isClockTrusted: Bool = true, owner: (String) -> Owner
  ) -> [String] {
    for name in Self.takeBatch(of: &unapplied) { applyRecord(name, at: now) }
    let batch: [String] = Self.takeBatch(of: &unchecked)
    for name in batch + ownerSweep.next(Self.batchNames, of: items) { lookUp(name, owner, at: now) }
    for name in excessSweep.next(Self.batchNames, of: claims) { cutIfExcessive(name, at: now) }
    for name in dropped.expired(among: Self.batchNames, at: now.monotonic) { show(name, nil) }
    let areConfirmed: Bool =
      !awaitsGossip && unchecked.isEmpty && ownerSweep.isFinished && orphans.isEmpty
    if let end = unconfirmedUntil, areConfirmed || now.monotonic >= end { unconfirmedUntil = nil }
    guard now.monotonic >= nextReview else { return [] }
    nextReview = now.monotonic + Self.reviewInterval
    registry.receiveTick(at: now, isClockTrusted: isClockTrusted)
    if let markerDueAt, now.monotonic >= markerDueAt { setLoading(true, at: now) }
    // A repair can bring back the marker of an earlier run.
    if markerDueAt == nil, isLoading(registry.settings.relayID) { setLoading(false, at: now) }
    announceCapacity(at: now)
    for name in disputes.nextNames(Self.batchNames) {
      enforceClaim(name, at: now)
      applyRecords(at: now)
    }
    let candidates: [String] = orphanSweep.nextInCycle(Self.batchNames, of: orphans)
    return candidates.filter { lookUp($0, owner, at: now) } + reviewBudget()
  }

  private static func takeBatch(of names: inout [String]) -> [String] {
    if names.count <= batchNames { return exchange(&names, with: []) }
    defer { names.removeLast(batchNames) }
    return Array(names.suffix(batchNames))
  }

  // MARK: orphans

  /// Returns whether the name is an orphan of this node.
  @discardableResult
  private mutating func lookUp(_ name: String, _ owner: (String) -> Owner, at now: Now) -> Bool {
    guard claims[name] == nil, !awaitsGossip else { return false }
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

  /// No worker is attached to a queue that is not loaded. A peer's skill has its queue elsewhere.
  private mutating func clearWorkers(_ name: String, at now: Now) {
    guard var item = item(name), item.entry?.regions.isEmpty == false, !imports.contains(name),
      mayReplace(name, at: now)
    else { return }
    item.entry?.regions = []
    issue(name, StoredItem(item, named: name), at: now)
    applyRecords(at: now)
  }

  // MARK: issuing

  private mutating func setClaim(_ name: String, to item: StoredItem?, at now: Now) {
    claims[name] = Claim(item: item, wasIssued: claims[name]?.wasIssued == true)
    updateImports(name)
    enforceClaim(name, at: now)
    applyRecords(at: now)
  }

  private mutating func enforceClaim(_ name: String, at now: Now) {
    guard let claim = claims[name] else { return }
    let isOwn = registry.record(of: name)?.stamp.origin == registry.settings.relayID
    if claim.item == items[name], isOwn || claim.item == nil {
      disputes.close(name)
    } else if mayReplace(name, at: now) {
      issue(name, claim.item, at: now)
    } else {
      return
    }
    // The two are equal, and share their bytes from here on.
    claims[name] = Claim(item: items[name], wasIssued: true)
  }

  private mutating func mayReplace(_ name: String, at now: Now) -> Bool {
    guard let held = registry.record(of: name), held.stamp.origin != registry.settings.relayID,
      settings.plant != .termsIgnored
    else { return true }
    return disputes.mayReplace(
      name, ofTerm: held.term, inTerm: term, wasOutbid: claims[name]?.wasIssued == true,
      at: now.monotonic)
  }

  private mutating func issue(_ name: String, _ item: StoredItem?, at now: Now) {
    registry.issue(name, body: item?.bytes, term: term, at: now)
    issued += 1
    disputes.close(name)
    show(name, item)
  }

  // MARK: the budget

  /// Returns as much of an item as the budget allows.
  private mutating func fit(_ claimed: CatalogueItem, _ name: String) -> StoredItem? {
    let whole = StoredItem(claimed, named: name)
    // A skill does not lose its record because a worker or a caller was added.
    let hasSameRecord: Bool = item(name).map { $0.entry?.signed == claimed.entry?.signed } ?? false
    if fits(whole, name, for: hasSameRecord ? .retained : .newRecord) {
      setShortage(name, to: nil)
      return whole
    }
    let bare = StoredItem(claimed.withoutRecord, named: name)
    let listed: StoredItem? =
      fits(bare, name, for: items[name] == nil ? .name : .retained) ? bare : nil
    // No share ever has space for the whole capacity.
    let missing: Int =
      whole.fitsInRecord ? whole.cost - (listed?.cost ?? 0) : settings.capacityBytes
    setShortage(name, to: missing)
    return listed
  }

  private func fits(_ item: StoredItem, _ name: String, for level: CatalogueBudget.Level) -> Bool {
    let growth: Int = item.cost - (items[name]?.cost ?? 0)
    return item.fitsInRecord
      && budget.allows(growth, in: CatalogueBudget.share(of: name), for: level)
  }

  private mutating func setShortage(_ name: String, to bytes: Int?) {
    guard shortages[name] != bytes else { return }
    let before: Int = shortages.count
    shortages[name] = bytes
    let growth: Int = (shortages.count - before) * (Shortages.entryBytes + name.utf8.count)
    memoryGrowth[CatalogueBudget.share(of: name), default: 0] += growth
  }

  /// Returns the claims that can be listed in full again.
  private mutating func reviewBudget() -> [String] {
    guard isBudgetDue else { return [] }
    if budget.hasExcess, settings.plant != .excessRetained { excessSweep.begin() }
    let names: [String] = shortages.fitting(Self.batchNames, in: budget)
    isBudgetDue = !names.isEmpty
    return names
  }

  /// A claim of an excessive share loses its record, and in the next pass its name.
  private mutating func cutIfExcessive(_ name: String, at now: Now) {
    guard budget.hasExcess(in: CatalogueBudget.share(of: name)), let held = claims[name]?.item,
      held == items[name]
    else { return }
    let bare = StoredItem(held.decoded().withoutRecord, named: name)
    let listed: StoredItem? = bare == held ? nil : bare
    setShortage(name, to: (shortages[name] ?? 0) + held.cost - (listed?.cost ?? 0))
    setClaim(name, to: listed, at: now)
  }

  private mutating func announceCapacity(at now: Now) {
    let name: String = NodeCapacities.recordPrefix + registry.settings.relayID
    guard !capacities.members.isEmpty, registry.record(of: name)?.document != capacities.document
    else { return }
    registry.issue(name, document: capacities.document, term: term, at: now)
  }

  private mutating func updateCapacity() {
    budget.capacity = capacities.smallest
    isBudgetDue = true
  }

  // MARK: showing

  private mutating func applyRecords(at now: Now) {
    while case let names = registry.takeChangedDocuments(), !names.isEmpty {
      // More than a page changes only when all records of a node are dropped, and those precede the page.
      unapplied += names.dropLast(Limits.gossipPageRecords)
      for name in names.suffix(Limits.gossipPageRecords) { applyRecord(name, at: now) }
    }
  }

  private mutating func applyRecord(_ name: String, at now: Now) {
    let record: Record? = registry.record(of: name)
    if name.hasPrefix(DroppedItems.markerPrefix) {
      return dropped.receiveMarker(name, isLive: record?.document != nil, at: now.monotonic)
    }
    if name.hasPrefix(NodeCapacities.recordPrefix) {
      capacities.receive(name, document: record?.document)
      return updateCapacity()
    }
    if let shown = items[name], shown.bytes == record?.body {
      dropped.remove(name)
      registry.shareBody(shown.bytes, of: name)
    } else if let record {
      show(name, StoredItem(record, named: name))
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

  private mutating func show(_ name: String, _ item: StoredItem?) {
    dropped.remove(name)
    let old: StoredItem? = items[name]
    guard item != old else { return }
    let growth: Int = (item?.cost ?? 0) - (old?.cost ?? 0)
    let share: String = CatalogueBudget.share(of: name)
    budget.add(growth, to: share)
    memoryGrowth[share, default: 0] += growth
    isBudgetDue = true
    registry.refusesGrowth = budget.total > settings.refusalBytes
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
