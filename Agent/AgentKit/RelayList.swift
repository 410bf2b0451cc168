internal import Loop

/// The answer of `GET /v1/relays`.
struct RelayList: Decodable, Sendable {
  struct Node: Decodable, Sendable {
    var region: String?
    var grpc: String?
    var grpcTls: String?
    var http: String?
    var httpTls: String?
    var quic: String?
    var registry: String?
    var available: Bool?
  }
  var relays: [Node]

  /// False while a node has no address: a node of version 0.1.0, or on port 0, is listed without for its first seconds.
  var isComplete: Bool {
    relays.allSatisfy { $0.available == false || $0.grpc != nil || $0.grpcTls != nil }
  }

  /// Takes one node of each region in turn, available nodes first, so that a cut list still covers the regions.
  var acrossRegions: [Node] {
    var counts: [String?: Int] = [:]
    let ranked = relays.map { node -> (rank: Int, node: Node) in
      if node.available == false { return (.max, node) }
      counts[node.region, default: 0] += 1
      return (counts[node.region, default: 0], node)
    }
    return ranked.sorted { $0.rank < $1.rank }.map(\.node)
  }
}

/// A route, and the places that it stands for.
struct RelayTarget: Sendable {
  var route: RelayRoute
  var place: ServicePlace
  /// The token API of a listed node.
  var api: ServicePlace?
}

/// Decides which listed addresses may get an agent's credentials.
struct RelayPolicy: Sendable {
  /// The places that the program named; neither list is empty.
  let relays: [ServicePlace]
  let apis: [ServicePlace]
  /// The program asked for the nearest node, and so vouches for the network to plaintext addresses.
  var trustsNetwork = false
  var usesQuic = true

  var named: [RelayTarget] { targets(in: RelayList(relays: [])) }

  /// Returns the named targets, then the listed ones.
  func targets(in list: RelayList) -> [RelayTarget] {
    var seen: Set<String> = []
    let own = relays.filter { seen.insert($0.address).inserted }.flatMap { place -> [RelayTarget] in
      // Behind a name or NAT the node is unknown; the nodes of a cluster mostly share their ports.
      let node =
        list.relays.first { $0.grpcTls == place.endpoint.description }
        ?? list.relays.first { $0.quic != nil }
      let route = RelayRoute(relay: place.address, isNamed: true)
      return withQuic(RelayTarget(route: route, place: place), at: node?.quic)
    }
    // The named address leads to the only node already.
    if list.relays.count < 2 { return own }
    let relay = model(relays, plaintext: list.relays.map(\.grpc))
    let api = model(apis, plaintext: list.relays.map(\.http))
    let listed = list.acrossRegions.compactMap { node -> [RelayTarget]? in
      guard let place = relay?.sibling(plaintext: node.grpc, tls: node.grpcTls),
        seen.insert(place.address).inserted
      else { return nil }
      let target = RelayTarget(
        route: RelayRoute(relay: place.address), place: place,
        api: api?.sibling(plaintext: node.http, tls: node.httpTls))
      return withQuic(target, at: node.quic)
    }
    return own + listed.prefix(AgentLimits.listedRelays).flatMap { $0 }
  }

  /// Returns the target and, if it has TLS and no proxy and its node offers QUIC, the same host at the QUIC port.
  private func withQuic(_ target: RelayTarget, at listed: String?) -> [RelayTarget] {
    guard usesQuic, target.place.isSecure, target.place.proxy == nil,
      let place = target.place.atPort(of: listed)
    else {
      return [target]
    }
    let route = RelayRoute(relay: target.route.relay, quic: place.authority)
    return [target, RelayTarget(route: route, place: place, api: target.api)]
  }

  /// Returns the named place whose security the listed ones inherit; nil: the list is not used. A plaintext address that the
  /// list lacks may be an encrypting tunnel, which the agent must not bypass.
  private func model(_ named: [ServicePlace], plaintext listed: [String?]) -> ServicePlace? {
    named.first(where: \.isSecure)
      ?? named.first { trustsNetwork || listed.contains($0.endpoint.description) }
  }
}
