import BaseCrypto
import Catalogue
package import ChannelMessages
package import ControlPlane
package import DataPlane
package import NodeCore
package import SkillSearch
import Stemmer

/// Runs the node's `Catalogue` and its search index on a loop of their own, so that a search delays no message. Members are used
/// on `loop`, unless they say otherwise.
package final class CatalogueHost: SkillSink, @unchecked Sendable {
  package typealias SchemasReply = (Result<SkillSchemas, Fault>) -> Void

  /// The pause between steps while there is work. The changes of one pause are gossiped together.
  private static let stepInterval = Interval.milliseconds(25)

  package let node: NodeContext
  package let loop: EventLoop
  /// Has every item.
  package var index: SkillSearch
  /// Asks a peer for the schemas of an item that this node has imported, and replies on `loop`. Set before `start`.
  package var fetchPeerSchemas: ((CatalogueItem, @escaping SchemasReply) -> Void)?
  /// For metrics; from any thread.
  package let facts = Guarded(CatalogueFacts())

  let catalogue: LoopBound<Catalogue>
  /// nil: the node is in no cluster.
  private(set) var nodes: CatalogueNodes?
  private(set) lazy var fetcher = SchemaFetcher(self)
  private(set) var isSealed = false
  /// The plane holds this host as its sink.
  private unowned let plane: DataPlaneHost
  private var isStepPlanned = false
  /// Set by `start`, which precedes the first scan for queues.
  private var startup: CatalogueStart?
  /// The reads that wait for the start to be over; nil: it is.
  private var waiting: [() -> Void]? = []

  /// Starts the loop, and takes the news of the plane's queues from here on. On the thread that opens the node.
  package init(plane: DataPlaneHost, index: Int) throws(Fault) {
    self.plane = plane
    node = plane.node
    self.index = SkillSearch(stem: Stemmer.stem)
    do {
      loop = try EventLoop.start(index: index, name: "catalogue")
    } catch {
      throw Fault(.unavailable, "\(error)")
    }
    catalogue = LoopBound(Catalogue(origin: "alone", seed: Random.uint64(), at: loop.now), on: loop)
    plane.skillSink = self
  }

  /// Before the cluster opens, and before any queue is loaded. On the thread that opens the node.
  package func enter(_ cluster: ClusterHost) {
    let nodes = CatalogueNodes(self, cluster)
    let map = cluster.map.value
    loop.post { [self, own = cluster.own] in
      invariant(catalogue.value.issued == 0, "the catalogue enters the cluster before it has items")
      catalogue.value = Catalogue(origin: own.description, seed: Random.uint64(), at: loop.now)
      catalogue.value.setLoading(true, at: loop.now)
      self.nodes = nodes
      nodes.receive(map)
    }
  }

  /// From any thread.
  package func start() {
    loop.post { [self, shards = plane.shards.count] in
      startup = CatalogueStart(shards: shards, at: loop.now.monotonic)
      everySecond()
    }
  }

  /// Stops gossip: the successor of a hot restart has this node's name. Searches are still answered.
  package func seal() {
    isSealed = true
    releaseReads()
  }

  /// On the thread that stops the node.
  package func stop() {
    loop.stop()
    loop.join()
    // The closures may hold their owners, which hold this host.
    waiting = nil
    fetchPeerSchemas = nil
  }

  // MARK: reading

  /// Runs `read` at once, or when a node that has just started has filled its catalogue.
  package func whenReady(_ read: @escaping () -> Void) {
    if waiting == nil { read() } else { waiting?.append(read) }
  }

  private func releaseReads() {
    for read in waiting.take() ?? [] { read() }
  }

  package func item(_ name: String) -> CatalogueItem? { catalogue.value.item(name) }

  /// Gets the schemas of the item as it is at this call; they are empty where it has none. `done` runs on `loop`, perhaps at
  /// once. Faults: `not_found`, and `unavailable` when large schemas cannot be fetched.
  package func schemas(of name: String, _ done: @escaping SchemasReply) {
    guard let item = item(name) else { return done(.failure(Fault(.notFound, "no skill \(name)"))) }
    fetcher.schemas(of: item, done)
  }

  // MARK: queues

  /// From any loop.
  package func receive(_ news: SkillNews) {
    loop.post { [self] in
      switch news {
      case .listed(_, let entry, let schemas):
        catalogue.value.claim(CatalogueItem(entry: entry, schemas: schemas), at: loop.now)
      case .gone(let name): catalogue.value.remove(name.description, at: loop.now)
      case .released(let name): catalogue.value.release(name.description)
      case .loaded:
        startup?.receiveLoad()
        if startup?.hasLoaded == true { catalogue.value.setLoading(false, at: loop.now) }
      }
      receiveChange()
    }
  }

  private func askQueue(_ name: QueueName) {
    let shard = plane.shard(of: node.regions.value.id(of: ChannelName(logOf: name)))
    shard.loop.post { shard.queues.reportSkill(name) }
  }

  // MARK: peers' skills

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

  /// The sorted names of all peers' skills, whichever node imported them.
  package func importedNames() -> [String] { catalogue.value.imports.sorted() }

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
      if let item = item(name) {
        index.put(item)
      } else {
        index.remove(name)
        fetcher.forget(name)
      }
    }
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
    let orphans = catalogue.value.receiveTick(at: loop.now) { nodes?.owner(of: $0) ?? .thisNode }
    // The importer sweeps the names of peers' skills.
    for name in orphans.compactMap({ QueueName($0) }) { askQueue(name) }
    publishChanges()
    nodes?.beginExchanges()
    let pendingNodes = nodes?.pendingCount ?? 0
    facts.change {
      $0.skills = catalogue.value.count
      $0.bytes = catalogue.value.bytes
      $0.overBudget = catalogue.value.overBudget.count
      $0.issued = catalogue.value.issued
      $0.pendingNodes = pendingNodes
    }
    if waiting != nil, let startup,
      startup.isOver(hasCaughtUp: nodes?.hasCaughtUp ?? true, at: loop.now.monotonic)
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

  private func reportBudget() {
    let names = catalogue.value.overBudget
    guard let first = names.min() else { return node.problems.end("catalogue") }
    node.problems.say(
      "catalogue", isWarning: true,
      "the catalogue has no space for the records of \(names.count) skills, such as \(first)",
      cure: "delete unused queues of that tenant, or shorten its skills' descriptions and examples")
  }
}
