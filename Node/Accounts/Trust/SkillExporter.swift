import BaseCrypto
package import CatalogueHost
import ChannelMessages
import NodeCore
import PeerCatalog
import Token
import TrustMessages

/// Adds skills' records, policies' heads and revoked keys to the answers to peers' polls. On loop 0, but for `feeds`.
package final class SkillExporter: @unchecked Sendable {
  private typealias Done = @Sendable (Result<TrustCatalogPage, Fault>) -> Void

  private unowned let tokenHost: TokenHost
  private let catalogue: CatalogueHost
  /// By peer, on the catalogue's loop.
  @LoopBound private var feeds: [String: ExportFeed]
  /// By peer.
  private var headFeeds: [String: HeadFeed] = [:]
  /// The peers that may have a feed.
  private var readers: Set<String> = []
  private var polls = PeerRequests(limit: PeerCatalogLimits.polls)
  private var schemaFetches = PeerRequests(limit: PeerCatalogLimits.schemaFetches)

  package init(_ tokenHost: TokenHost, catalogue: CatalogueHost) {
    self.tokenHost = tokenHost
    self.catalogue = catalogue
    _feeds = LoopBound([:], on: catalogue.loop)
  }

  /// Drops the feeds of peers that were removed, or whose accounts have moved. Once a second.
  func tick() {
    if readers.isEmpty { return }
    for peer in readers.subtracting(tokenHost.accounts.peerOrigins.compactMap(\.card?.name)) {
      readers.remove(peer)
      headFeeds[peer] = nil
      catalogue.loop.post { [self] in feeds[peer] = nil }
    }
  }

  /// Wraps the reply to a poll.
  func completing(_ query: TrustCatalogQuery, _ reply: @escaping TokenHost.Reply) -> TokenHost.Reply
  {
    { [self] result in
      guard case .success(.trust(.catalog(let page))) = result else { return reply(result) }
      let isPoll = query.schemas.isEmpty
      do throws(Fault) {
        if isPoll {
          try polls.begin(for: page.peer)
        } else {
          try schemaFetches.begin(for: page.peer)
        }
      } catch {
        return reply(.failure(error))
      }
      readers.insert(page.peer)
      let home = tokenHost.loop
      let back = LoopBound(Optional(reply), on: home)
      let done: Done = { [self] result in
        home.post { [self] in
          if isPoll { polls.end(for: page.peer) } else { schemaFetches.end(for: page.peer) }
          back.value.take()?(
            result.map { changes in
              var answer = addingHeads(to: changes, for: page.peer, query)
              if isPoll { answer.revokedKeys = tokenHost.visitors.answer(query, of: page.peer) }
              return .trust(.catalog(answer))
            })
        }
      }
      catalogue.loop.post { [self] in
        if isPoll { catalogue.loadFirst(page.offers.lazy.compactMap { $0.export?.skill }) }
        catalogue.whenReady { [self] in
          guard isPoll else { return addSchemas(of: query.schemas, to: page, done) }
          done(.success(changes(in: page, since: query.since ?? "")))
        }
      }
    }
  }

  /// A node that may still lack a policy says nothing about policies, as the peer would drop that head.
  private func addingHeads(to page: TrustCatalogPage, for peer: String, _ query: TrustCatalogQuery)
    -> TrustCatalogPage
  {
    let rights: NodeRights.Snapshot = tokenHost.node.rights.snapshot
    guard let cursor = query.policies, rights.isCurrent, readers.contains(peer),
      tokenHost.cluster?.serves(.federation) ?? true
    else { return page }
    var feed: HeadFeed = headFeeds.removeValue(forKey: peer) ?? HeadFeed(epoch: Random.uint64())
    feed.receive(
      tokenHost.accounts.policies(sharedWith: peer, in: rights.table, at: tokenHost.loop.now))
    headFeeds[peer] = feed
    var page: TrustCatalogPage = page
    page.policies = feed.page(since: cursor)
    return page
  }

  // MARK: on the catalogue's loop

  private func changes(in all: TrustCatalogPage, since cursor: String) -> TrustCatalogPage {
    var feed = feeds.removeValue(forKey: all.peer) ?? ExportFeed(epoch: Random.uint64())
    feed.receive(all, lookUp: catalogue.storedItem)
    feeds[all.peer] = feed
    return feed.page(since: cursor)
  }

  private func addSchemas(of skill: String, to page: TrustCatalogPage, _ done: @escaping Done) {
    catalogue.schemas(of: skill) { result in
      switch result {
      case .success(let schemas):
        let item = CatalogueItem(schemas: schemas).encoded()
        let offers = page.offers.map { TrustOffer(export: $0.export, item: item) }
        done(.success(TrustCatalogPage(offers: offers)))
      case .failure(let fault):
        // The fault's own text may name this cluster's nodes.
        let code: FaultCode = fault.code == .notFound ? .notFound : .unavailable
        done(.failure(Fault(code, "cannot read the schemas of \(skill)")))
      }
    }
  }
}
