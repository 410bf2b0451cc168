import Catalogue
import ChannelMessages
import ClusterMessages
import NodeCore
import SkillRecords

/// Finds the schemas that a record names by their digests: in the item, in the cache, or at the item's issuer, which asks
/// the skill's queue, or the peer for an imported one. On the catalogue's loop.
///
/// While the issuer cannot be reached, describing a skill whose large schema is not cached fails with `unavailable`.
final class SchemaFetcher {
  static let changed = Fault(.unavailable, "the skill has changed or is moving to another node")
  /// Requests that wait for fetches; a further one is `unavailable`.
  private static let mostWaiting = 4_096
  /// The smallest bound of one tenant's fetches. Their schemas have 8 MiB at most.
  private static let leastFetches: Int = 32

  /// The host holds this.
  private unowned let host: CatalogueHost
  var cache: SchemaCache
  /// The fetches that are under way, by the skill's tenant or peer, and the bound of each count.
  private var fetches: [String: Int] = [:]
  private let mostFetches: Int
  /// By the encoded request: equal ones share a fetch.
  private var waiting: [[UInt8]: [CatalogueHost.SchemasReply]] = [:]
  private var waitingCount = 0

  init(_ host: CatalogueHost) {
    self.host = host
    cache = SchemaCache(capacityBytes: host.settings.schemaCacheBytes)
    mostFetches = max(host.settings.schemaCacheBytes / RecordLimits.schemaBytes, Self.leastFetches)
  }

  /// After the loop has stopped. The replies may hold the host.
  func removeAll() { waiting = [:] }

  func schemas(of item: CatalogueItem, _ done: @escaping CatalogueHost.SchemasReply) {
    guard let (request, record) = Self.request(for: item) else {
      return done(.success(SkillSchemas()))
    }
    let claimed = host.catalogue.value.claimedItem(request.name)
    let known = [item.schemas ?? SkillSchemas(), cache.schemas(of: request.name)]
    for case let schemas? in known where (try? schemas.check(against: record)) != nil {
      return done(.success(schemas))
    }
    let key = request.encoded()
    let share: String = Catalogue.share(of: request.name)
    guard waitingCount < Self.mostWaiting,
      waiting[key] != nil || fetches[share, default: 0] < mostFetches
    else {
      return done(.failure(Fault(.unavailable, "too many requests wait for schemas")))
    }
    waiting[key, default: []].append(done)
    waitingCount += 1
    guard waiting[key]?.count == 1 else { return }
    fetches[share, default: 0] += 1
    let reply: CatalogueHost.SchemasReply = { [self] in finish(request, record, $0) }
    if claimed != nil, let queue = QueueName(request.name) {
      return host.questions.ask(queue, reply)
    }
    host.facts.change { $0.schemaFetches += 1 }
    if claimed != nil, let fetch = host.fetchPeerSchemas {
      fetch(item, reply)
    } else if claimed == nil, let nodes = host.nodes {
      nodes.fetchSchemas(request, reply)
    } else {
      reply(.failure(Self.changed))
    }
  }

  /// Answers another node from this node's claim, so a request never goes on to a third node.
  func serve(_ request: ClusterSchemasRequest, _ done: @escaping CatalogueHost.SchemasReply) {
    guard let item = host.catalogue.value.claimedItem(request.name),
      Self.request(for: item)?.request == request
    else { return done(.failure(Self.changed)) }
    schemas(of: item, done)
  }

  /// nil: the item has no record.
  private static func request(for item: CatalogueItem) -> (
    request: ClusterSchemasRequest, record: SkillRecord
  )? {
    guard let entry = item.entry, let record = entry.decodedRecord else { return nil }
    let request = ClusterSchemasRequest(
      name: entry.name, inputDigest: record.inputDigest, outputDigest: record.outputDigest)
    return (request, record)
  }

  private func finish(
    _ request: ClusterSchemasRequest, _ record: SkillRecord, _ fetched: Result<SkillSchemas, Fault>
  ) {
    var result = fetched
    do throws(Fault) {
      let schemas = try fetched.get()
      try schemas.check(against: record)
      if host.storedItem(request.name) != nil { cache.put(schemas, for: request.name) }
    } catch {
      // The cause may name a node's address, which is not for callers.
      host.node.log.debug("cannot fetch schemas", ["skill": .of(request.name), "why": .of(error)])
      result = .failure(
        Fault(.unavailable, "cannot fetch the schemas of \(request.name): try again"))
    }
    let share: String = Catalogue.share(of: request.name)
    fetches[share] = fetches[share].flatMap { $0 > 1 ? $0 - 1 : nil }
    let replies = waiting.removeValue(forKey: request.encoded()) ?? []
    waitingCount -= replies.count
    for reply in replies { reply(result) }
  }
}
