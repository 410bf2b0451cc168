package import AgentBase

internal import class Report.Lock

/// An agent's links to its own cluster and to the peers where it is a guest.
/// SAFETY: `init`, `guest` and `ownName` work on any thread, and the rest is touched on the loop only.
package final class Clusters: ClusterDirectory, @unchecked Sendable {
  private static let ownNameRow = "/cluster"

  package let home: ClusterLink
  private let network: any HostNetwork
  private let store: (any HostStore)?
  /// One for each peer that the program has used.
  private let guests = Lock<[ClusterLink]>([])
  /// The settings since the last renewal of the credential.
  private let settings: Lock<AccessSettings>
  /// The name of the agent's own cluster, once the token API has said it in this run. Streams then open without that API.
  private var confirmedName: String?
  private let listWaiters = Waiters<Result<PeerList, AgentError>>()
  private var listing: Cancellation?

  /// - Throws: `bad_request` for an address that is none or a carrier that the host lacks, `bad_certificate`.
  package init(
    _ settings: AccessSettings, loop: any HostLoop, network: any HostNetwork,
    store: (any HostStore)?
  ) throws(AgentError) {
    for relay in settings.relays { _ = try ServicePlace(relay, pinned: settings.ca, on: network) }
    let apis = try ServicePlace.list(settings.apis, "token API", pinned: settings.ca, on: network)
    if settings.carrier == .http2, !network.offers(.http2, to: apis[0]) { throw .noHttp2 }
    self.network = network
    self.store = store
    self.settings = Lock(settings)
    home = ClusterLink(settings, apis: apis, peer: nil, store: store, loop: loop, network: network)
  }

  /// Closes all connections, and drops the waiting callbacks. The host then drops the timers.
  package func close() {
    listing.take()?.cancel()
    listWaiters.removeAll()
    for link in guests.withLock({ $0 }) { link.close() }
    home.close()
  }

  /// Takes the key, the certificate, the URLs and the CAs of a renewed credential.
  /// - Throws: `bad_request`, `bad_certificate` or `bad_credential`, before anything changes.
  package func renew(_ next: AccessSettings) throws(AgentError) {
    let before: AccessSettings = settings.withLock { $0 }
    guard next.signIn.hasKey || !before.signIn.hasKey else {
      throw AgentError(
        .auth, "bad_credential", "the new credential has neither an API key nor a token file")
    }
    if next.apis != before.apis || next.ca != before.ca { try home.move(as: next) }
    settings.withLock { $0 = next }
    home.api.renew(next, signIn: next.signIn)
    for link in guests.withLock({ $0 }) { link.api.renew(next, signIn: link.settings.signIn) }
  }

  /// Returns the link to a cluster that is known to be a peer.
  package func guest(at cluster: String) -> ClusterLink {
    guests.withLock { guests in
      if let known = guests.first(where: { $0.peer == cluster }) { return known }
      let own = self.settings.withLock { $0 }
      var settings = AccessSettings(identity: own.identity, apis: [])
      settings.usesQuic = own.usesQuic
      settings.carrier = own.carrier
      settings.log = own.log
      settings.credential = own.credential
      settings.signIn = .exchange { [api = home.api] done in
        api.assertion(for: own.identity, to: cluster, done)
      }
      let link = ClusterLink(
        settings, apis: [], peer: cluster, store: nil, loop: home.loop, network: network)
      guests.append(link)
      return link
    }
  }

  package func find(
    _ cluster: String?, _ done: @escaping (Result<any ClusterAccess, AgentError>) -> Void
  ) {
    _ = link(to: cluster) { done($0.map { $0 }) }
  }

  package var policySource: (any PolicySource)? { home.api.hasKey ? home : nil }

  /// The same as `find`.
  package func link(to cluster: String?, _ done: @escaping ResultCallback<ClusterLink>)
    -> Cancellation
  {
    guard let cluster, cluster != confirmedName else {
      return home.loop.soon { [home] in done(.success(home)) }
    }
    if let known = guests.withLock({ $0.first { $0.peer == cluster } }) {
      return home.loop.soon { done(.success(known)) }
    }
    return peers { [self] list in
      done(
        Result { () throws(AgentError) in try list.get().isOwn(cluster) ? home : guest(at: cluster)
        })
    }
  }

  /// The name of the agent's own cluster. It is known once `peers` has succeeded, in this run or an earlier one.
  package func ownName() throws(AgentError) -> String? { try store?.text(in: Self.ownNameRow) }

  /// Asks the token API for the names of the clusters. Questions at the same time share a request.
  package func peers(_ done: @escaping ResultCallback<PeerList>) -> Cancellation {
    if listing == nil {
      listing = home.api.peers { [self] result in
        listing = nil
        listWaiters.resume(with: Result { () throws(AgentError) in try record(result.get()) })
      }
    }
    return listWaiters.add(done)
  }

  private func record(_ list: PeerList) throws(AgentError) -> PeerList {
    confirmedName = list.cluster
    try store?.set(Self.ownNameRow, to: list.cluster.isEmpty ? nil : list.cluster)
    return list
  }
}
