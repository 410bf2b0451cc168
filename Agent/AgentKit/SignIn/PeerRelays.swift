internal import Base

internal import class Report.Lock

/// Where a peer cluster is, by the word of the agent's own cluster. A guest's credentials go nowhere else.
struct PeerSite: Equatable, Sendable {
  /// The URLs of the peer's token API.
  var urls: [String]
  /// Its CAs; nil: the system's.
  var ca: PinnedCAs?
}

/// Selects the nearest node of a peer cluster, whose addresses come with the first token.
final class PeerRelays: RelaySelector {
  private struct State {
    var found: (site: PeerSite, finder: RelayFinder)?
    /// The moves of earlier finders.
    var moves = 0
  }

  private let cluster: String
  private let loop: AgentLoop
  private let usesQuic: Bool
  private let state = Lock(State())

  init(_ cluster: String, usesQuic: Bool, on loop: AgentLoop) {
    self.cluster = cluster
    self.usesQuic = usesQuic
    self.loop = loop
  }

  private var finder: RelayFinder? { state.withLock { $0.found?.finder } }
  var address: String { finder?.address ?? cluster }
  var moves: Int { state.withLock { $0.moves + ($0.found?.finder.moves ?? 0) } }
  func close() { finder?.close() }

  /// - Precondition: `locate` has succeeded.
  func select() -> RelaySelection {
    guard let finder else { invariantFailure("no node of \(cluster) is known yet") }
    return finder.select()
  }

  /// Asks the peer for its nodes' ports: the first time, and when its site has changed.
  func locate(_ site: PeerSite, by api: TokenApi) async throws(AgentError) {
    if state.withLock({ $0.found?.site }) == site { return }
    let listed = try await api.ports(of: site.urls).compactMap(\.relay)
    // Addresses that no node lists are a proxy's, which must carry gRPC too.
    let policy = RelayPolicy(
      relays: try ServicePlace.list(
        listed.isEmpty ? site.urls : listed, "relay", pinned: site.ca),
      apis: try ServicePlace.list(site.urls, "token API", pinned: site.ca),
      usesQuic: usesQuic)
    state.withLock { state in
      if state.found?.site == site { return }
      if let old = state.found?.finder {
        state.moves += old.moves + 1
        loop.post { old.close() }
      }
      state.found = (site, RelayFinder(policy, ca: site.ca, api: api, on: loop))
    }
  }
}
