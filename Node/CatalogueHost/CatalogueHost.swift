import BaseCrypto
import Catalogue
package import ChannelMessages
package import ControlPlane
package import DataPlane
package import NodeCore
import Registry
package import SkillItems
package import SkillSearch
import Stemmer

/// Runs the node's `Catalogue` and its search index on a loop of their own, so that a search delays no message. Members are used
/// on `loop`, unless they say otherwise.
///
/// An idle catalogue visits no item. Reports and changes of the index wait in two backlogs, which each turn works off in a
/// slice. Two kinds of turns are longer: the merge of a page of gossip, and the dropping of all records of an earlier
/// incarnation.
package final class CatalogueHost: SkillSink, @unchecked Sendable {
  package typealias SchemasReply = (Result<SkillSchemas, Fault>) -> Void

  /// The pause between steps while there is work. The changes of one pause are gossiped together.
  private static let stepInterval = Interval.milliseconds(25)
  /// A turn ends with the report or the change of the index that brings the items' costs to this sum, after about 3 ms.
  private static let sliceBytes: Int = 32 << 10
  /// The cost of a report or a change beyond its items.
  private static let changeBytes: Int = 256
  /// So many waiting reports make the catalogue busy. They have 40 KiB each at most.
  private static let busyReports: Int = 128

  /// The last news of a queue.
  private enum Report {
    indirect case listed(CatalogueItem)
    case gone
    case released
  }

  package let node: NodeContext
  package let loop: EventLoop
  /// Has every item, but for those in `unindexed`.
  package var index: SkillSearch
  /// Asks a peer for the schemas of an item that this node has imported, and replies on `loop`. Set before `start`.
  package var fetchPeerSchemas: ((CatalogueItem, @escaping SchemasReply) -> Void)?
  /// Called on `loop` when items have changed. Set before `start`.
  package var onChange: (() -> Void)?
  /// For metrics; from any thread.
  package let facts = Guarded(CatalogueFacts())

  let settings: CatalogueSettings
  let questions: QueueQuestions
  let catalogue: LoopBound<Catalogue>
  /// nil: the node is in no cluster.
  private(set) var nodes: CatalogueNodes?
  /// Set by `open`.
  private var store: CatalogueStore?
  private(set) lazy var fetcher = SchemaFetcher(self)
  private(set) var isSealed = false
  /// The plane holds this host as its sink.
  private unowned let plane: DataPlaneHost
  private var isStepPlanned = false
  private var isSlicePlanned: Bool = false
  private var reports = SkillBacklog<Report>(seed: Random.uint64())
  private var unindexed = SkillBacklog<Void>(seed: Random.uint64())
  /// The reports that are on their way to `loop`, and those in `reports`.
  private let reportCounts = Guarded<(posted: Int, waiting: Int)>((0, 0))
  /// Some queues of the start have not reported, or their reports are waiting.
  private var isLoading: Bool = true
  /// The peers of whose skills the catalogue has asked for a report.
  private var askedPeers: Set<String> = []
  /// The index lacks some stored items. They go ahead of the queues' reports, most of which only confirm them.
  private var isIndexingStored: Bool = false
  /// Set by `open`, which precedes the first scan for queues.
  private var startup: CatalogueStart?
  /// The reads that wait for the start to be over; nil: it is.
  private var waiting: [() -> Void]? = []

  /// Starts the loop, and takes the news of the plane's queues from here on. On the thread that opens the node.
  package init(plane: DataPlaneHost, index: Int) throws(Fault) {
    self.plane = plane
    node = plane.node
    self.index = SkillSearch(stem: Stemmer.stem, seed: Random.uint64())
    settings = CatalogueSettings(budgetBytes: node.memory.report().budgetBytes)
    do {
      loop = try EventLoop.start(index: index, name: "catalogue", clock: node.clock)
    } catch {
      throw Fault(.unavailable, "\(error)")
    }
    catalogue = LoopBound(
      Catalogue(origin: "alone", seed: Random.uint64(), settings: settings, at: loop.now), on: loop)
    questions = QueueQuestions(plane, on: loop)
    plane.skillSink = self
    if node.settings.cluster == nil { loop.post { [self] in open(as: "alone") } }
  }

  private func open(as origin: String) {
    invariant(catalogue.value.issued == 0, "the catalogue is opened before it has items")
    startup = CatalogueStart(shards: plane.shards.count, at: loop.now.monotonic)
    let store = CatalogueStore(catalogue, origin: origin, on: loop, of: node)
    self.store = store
    catalogue.value = Catalogue(
      origin: origin, seed: Random.uint64(), settings: settings, at: loop.now, readRows: store.read)
    isIndexingStored = catalogue.value.count > 0
    publishChanges()
  }

  /// Before the cluster opens, and before any queue is loaded. On the thread that opens the node.
  package func enter(_ cluster: ClusterHost) {
    let nodes = CatalogueNodes(self, cluster)
    let map = cluster.map.value
    loop.post { [self, own = cluster.own] in
      open(as: own.description)
      catalogue.value.setLoading(true, at: loop.now)
      self.nodes = nodes
      nodes.receive(map)
    }
  }

  /// From any thread.
  package func start() {
    node.rights.observe { [weak self] in self?.followRights() }
    followRights()
    loop.post { [self] in
      loop.schedule(after: settings.loadPeriod) { [unowned self] in endLoading() }
      everySecond()
    }
  }

  /// From any thread.
  private func followRights() {
    loop.post { [weak self] in
      if let self { index.receive(node.rights.snapshot.table) }
    }
  }

  /// Stops gossip: the successor of a hot restart has this node's name. Searches are still answered.
  package func seal() {
    isSealed = true
    store?.seal()
    releaseReads()
  }

  /// On the thread that stops the node.
  package func stop() {
    loop.stop()
    loop.join()
    // The closures may hold their owners, which hold this host.
    waiting = nil
    fetchPeerSchemas = nil
    questions.removeAll()
    fetcher.removeAll()
  }

  // MARK: reading

  /// Runs `read` at once, or when a node that has just started has filled its catalogue.
  package func whenReady(_ read: @escaping () -> Void) {
    if waiting == nil { read() } else { waiting?.append(read) }
  }

  private func releaseReads() {
    for read in waiting.take() ?? [] { read() }
  }

  /// Why a search may miss skills or show outdated ones; nil: nothing suggests that.
  package var doubt: String? {
    if isIndexingStored { return "this node is still reading its stored skills" }
    if catalogue.value.registry.refusesGrowth { return "this node has no memory for all skills" }
    if let doubt = nodes?.doubt { return doubt }
    if isLoading { return "this node is still loading its queues" }
    return catalogue.value.hasUnconfirmedItems
      ? "this node has yet to confirm some stored skills" : nil
  }

  package func item(_ name: String) -> CatalogueItem? { catalogue.value.item(name) }

  package func storedItem(_ name: String) -> StoredItem? { catalogue.value.storedItem(name) }

  /// Gets a skill's entry as `SkillSearch.entry` does, ahead of any backlog. While the skill's node is loading its queues, a
  /// missing or unconfirmed entry is read from the queue, or is `unavailable`. `done` runs on `loop`, perhaps at once.
  package func entry(
    _ name: String, for viewer: Viewer, _ done: @escaping (Result<CatalogueEntry, Fault>) -> Void
  ) {
    let known: Result<CatalogueEntry, Fault> = currentEntry(name, for: viewer)
    guard let queue = QueueName(name) else { return done(known) }
    let isMissing: Bool = (try? known.get()) == nil
    if awaitsQueue(of: name) || isMissing && isLoading && owner(of: name) == .thisNode {
      guard viewer.tenant == nil || viewer.tenant == queue.tenant else {
        // The time that a load takes would tell another tenant whether the queue exists.
        loadFirst([name])
        return done(.failure(QueueQuestions.unanswered(queue)))
      }
      questions.ask(queue) { [self] in done($0.flatMap { _ in currentEntry(name, for: viewer) }) }
    } else if isMissing, nodes?.awaitsOwner(of: name) == true {
      done(.failure(QueueQuestions.unanswered(queue)))
    } else {
      done(known)
    }
  }

  /// After a start: the skill is this node's, and its queue has not reported.
  private func awaitsQueue(of name: String) -> Bool {
    let isStored: Bool = catalogue.value.hasUnconfirmedItems && storedItem(name) != nil
    return (isLoading || isStored) && !catalogue.value.isClaimed(name)
      && owner(of: name) == .thisNode
  }

  private func currentEntry(_ name: String, for viewer: Viewer) -> Result<CatalogueEntry, Fault> {
    if let report = reports.take(name) { apply(report, of: name) }
    if unindexed.take(name) != nil { updateIndex(name) }
    return Result { () throws(Fault) in try index.entry(name, for: viewer) }
  }

  /// After a start, has these skills listed ahead of the others.
  package func loadFirst(_ names: some Sequence<String>) {
    for name in names where awaitsQueue(of: name) {
      if let queue = QueueName(name) { questions.ask(queue, isAwaited: true) }
    }
  }

  /// Gets the schemas of the item as it is at this call; they are empty where it has none. `done` runs on `loop`, perhaps at
  /// once. Faults: `not_found`, and `unavailable` when large schemas cannot be fetched.
  package func schemas(of name: String, _ done: @escaping SchemasReply) {
    guard let item = item(name) else { return done(.failure(Fault(.notFound, "no skill \(name)"))) }
    fetcher.schemas(of: item, done)
  }

  // MARK: queues

  /// From any loop.
  package var isBusy: Bool {
    let counts: (posted: Int, waiting: Int) = reportCounts.value
    return counts.posted + counts.waiting >= Self.busyReports
  }

  /// From any loop.
  package func receive(_ news: SkillNews) {
    reportCounts.change { $0.posted += 1 }
    loop.post { [self] in
      enqueue(news)
      reportCounts.change { $0 = ($0.posted - 1, reports.count) }
      planSlice()
    }
  }

  private func enqueue(_ news: SkillNews) {
    switch news {
    case .listed(let name, let entry, let schemas):
      let item: CatalogueItem = CatalogueItem(entry: entry, schemas: schemas).withoutLargeSchemas
      reports.put(.listed(item), for: entry.name)
      // Callers are likely to ask for the schemas of a skill that is served.
      if item.schemas != schemas, !entry.regions.isEmpty {
        fetcher.cache.put(schemas, for: entry.name)
      }
      questions.receiveReport(of: name, schemas)
    case .gone(let name):
      reports.put(.gone, for: name.description)
      questions.receiveReport(of: name, SkillSchemas())
    case .released(let name): reports.put(.released, for: name.description)
    case .loaded: startup?.receiveLoad()
    }
  }

  /// Returns its part of `sliceBytes`.
  @discardableResult private func apply(_ report: Report, of name: String) -> Int {
    var bytes: Int = Self.changeBytes
    switch report {
    case .listed(let item):
      catalogue.value.claim(item, at: loop.now)
      bytes += item.encodedSize
    case .gone: catalogue.value.remove(name, at: loop.now)
    case .released: catalogue.value.release(name)
    }
    receiveChange()
    return bytes
  }

  private func owner(of name: String) -> Catalogue.Owner { nodes?.owner(of: name) ?? .thisNode }

  private func ask(_ name: String) {
    if let queue = QueueName(name) { questions.ask(queue, isAwaited: false) }
    if let peer = QualifiedName(name)?.cluster { askedPeers.insert(peer) }
  }

  // MARK: peers' skills

  /// The bound of the importer's copies of records. From any thread.
  package var importBytes: Int { settings.importBytes }

  /// The peers whose skills must be imported or removed again, even if their exports have not changed.
  package func takeAskedPeers() -> Set<String> { exchange(&askedPeers, with: []) }

  /// Lists a peer's skill, as the owner of slot 0. An unchanged item causes no gossip.
  package func importItem(_ item: CatalogueItem) {
    catalogue.value.claim(item, at: loop.now)
    receiveChange()
  }

  /// Removes a peer's skill, whichever node imported it. Repeat it while `importedNames` has the name.
  package func removeImport(_ name: String) {
    catalogue.value.remove(name, at: loop.now)
    receiveChange()
  }

  /// The names of all peers' skills, whichever node imported them.
  package func importedNames() -> [String] { Array(catalogue.value.imports) }

  /// Leaves the peers' skills to the next owner of slot 0.
  package func releaseImports() {
    for name in importedNames() { catalogue.value.release(name) }
  }

  // MARK: steps

  /// Follows every input of the catalogue and of its gossip.
  func receiveChange() {
    publishChanges()
    planStep()
  }

  private func publishChanges() {
    for name in catalogue.value.takeChanges(at: loop.now) {
      unindexed.put((), for: name)
      onChange?()
    }
    if !unindexed.isEmpty { planSlice() }
  }

  /// Returns its part of `sliceBytes`.
  @discardableResult private func updateIndex(_ name: String) -> Int {
    let bytes: Int = Self.changeBytes + (index.storedItem(name)?.cost ?? 0)
    guard let item = storedItem(name) else {
      index.remove(name)
      fetcher.cache.remove(name)
      return bytes
    }
    index.put(item, named: name)
    return bytes + item.cost
  }

  private func planSlice() {
    if exchange(&isSlicePlanned, with: true) { return }
    loop.post { [self] in
      runSlice()
      isSlicePlanned = false
      if !reports.isEmpty || !unindexed.isEmpty { planSlice() }
    }
  }

  /// Searches are answered between two slices.
  private func runSlice() {
    var bytes: Int = 0
    while bytes < Self.sliceBytes, !reports.isEmpty || !unindexed.isEmpty {
      if !isIndexingStored, let (name, report) = reports.next() { bytes += apply(report, of: name) }
      if let name = unindexed.next()?.name { bytes += updateIndex(name) }
      if unindexed.isEmpty { isIndexingStored = false }
    }
    reportCounts.change { $0.waiting = reports.count }
    if reports.isEmpty, startup?.hasLoaded == true { endLoading() }
  }

  private func endLoading() {
    guard exchange(&isLoading, with: false) else { return }
    catalogue.value.setLoading(false, at: loop.now)
    receiveChange()
  }

  private func planStep() {
    if exchange(&isStepPlanned, with: true) { return }
    loop.schedule(after: Self.stepInterval) { [unowned self] in
      isStepPlanned = false
      step()
    }
  }

  private func step() {
    if isSealed { return }
    if nodes?.hasCaughtUp != false { catalogue.value.receiveCatchUp() }
    // The trust comes first, as another thread may correct the clock at any moment.
    let isClockTrusted: Bool = node.clock.isTrusted
    let unclaimed: [String] = catalogue.value.receiveTick(
      at: node.clock.read(), isClockTrusted: isClockTrusted, owner: owner)
    for name in unclaimed { ask(name) }
    publishChanges()
    store?.write()
    countMemory()
    nodes?.beginExchanges()
    let pendingNodes = nodes?.pendingCount ?? 0
    let doubt: String? = doubt
    facts.change {
      $0.doubt = doubt
      $0.skills = catalogue.value.count
      $0.bytes = catalogue.value.bytes
      $0.capacityBytes = catalogue.value.capacityBytes
      $0.overBudget = catalogue.value.overBudget.count
      $0.issued = catalogue.value.issued
      $0.pendingNodes = pendingNodes
    }
    let hasCaughtUp: Bool = !isLoading && unindexed.isEmpty && nodes?.hasCaughtUp != false
    if waiting != nil, let startup,
      startup.isOver(hasCaughtUp: hasCaughtUp, at: loop.now.monotonic)
    {
      releaseReads()
    }
    if catalogue.value.hasWork || pendingNodes > 0 || waiting != nil { planStep() }
  }

  private func everySecond() {
    if isSealed { return }
    step()
    reportBudget()
    loop.schedule(after: .seconds(1)) { [unowned self] in everySecond() }
  }

  private func countMemory() {
    let growth: [String: Int] = catalogue.value.takeMemoryGrowth()
      .merging(fetcher.cache.takeMemoryGrowth(), uniquingKeysWith: +)
    for (tenant, bytes) in growth where bytes != 0 {
      node.memory.add(bytes, to: .catalogue, of: tenant)
    }
  }

  private func reportBudget() {
    if catalogue.value.registry.refusesGrowth {
      return node.problems.say(
        "catalogue", isWarning: true,
        "the catalogue exceeds this node's memory for it, so searches here miss skills of other nodes",
        cure: "upgrade all nodes, or give this node more memory")
    }
    guard case (let count, let example?) = catalogue.value.overBudget else {
      return node.problems.end("catalogue")
    }
    node.problems.say(
      "catalogue", isWarning: true,
      "the catalogue has no space for the records of \(count) skills, such as \(example)",
      cure:
        "delete unused queues of that tenant, shorten its skills' descriptions, or give the smallest node more memory"
    )
  }
}
