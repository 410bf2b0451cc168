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
  struct Edge: Decodable, Sendable { var registry: Bool }

  var relays: [Node]
  /// Set by an edge listener. `relays` are then entry points, and each has all services at one address.
  var edge: Edge?

  /// Returns the registry that belongs to a relay's place.
  func registry(beside place: ServicePlace, _ node: Node?) -> ServicePlace? {
    guard let edge else { return place.registry(at: node?.registry) }
    return edge.registry ? place : nil
  }

  /// False while a node has no address: a node of version 0.1.0, or on port 0, is listed without for its first seconds.
  var isComplete: Bool {
    relays.allSatisfy { $0.available == false || $0.grpc != nil || $0.grpcTls != nil }
  }

  /// Whether a node of a cluster is listed with a wildcard for its host, as by version 0.2.0.
  var hasWildcards: Bool {
    relays.count > 1
      && relays.compactMap { $0.grpcTls ?? $0.grpc }.contains {
        $0.hasPrefix("0.0.0.0:") || $0.hasPrefix("[::]:")
      }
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
  /// The node's token API and registry; nil: they are not known.
  var api: ServicePlace?
  var registry: ServicePlace?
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
      let address = { (node: RelayList.Node) in place.isSecure ? node.grpcTls : node.grpc }
      let exact = list.relays.first { address($0) == place.endpoint.description }
      // Behind a name or NAT the node is unknown; the nodes of a cluster mostly share their ports.
      let node =
        exact ?? list.relays.first { place.atPort(of: address($0))?.address == place.address }
      let target = RelayTarget(
        route: RelayRoute(relay: place.address, isNamed: true), place: place,
        api: self.api(beside: place, exact, in: list), registry: list.registry(beside: place, node))
      return withQuic(target, at: (exact ?? list.relays.first { $0.quic != nil })?.quic)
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
        api: api?.sibling(plaintext: node.http, tls: node.httpTls),
        registry: list.registry(beside: place, node))
      return withQuic(target, at: node.quic)
    }
    return own + listed.prefix(AgentLimits.listedRelays).flatMap { $0 }
  }

  /// Returns the token API that belongs to a named relay: the named one at its position, else its node's, else one on its host.
  private func api(beside relay: ServicePlace, _ node: RelayList.Node?, in list: RelayList)
    -> ServicePlace?
  {
    let paired = zip(relays, apis).first { $0.0.address == relay.address }?.1
    if relays.count == 1 || relays.count == apis.count && paired?.host == relay.host {
      return paired
    }
    let listed = model(apis, plaintext: list.relays.map(\.http))?.sibling(
      plaintext: node?.http, tls: node?.httpTls)
    return listed ?? apis.first { $0.host == relay.host }
  }

  /// Returns the target and, if it has TLS and no proxy and its node offers QUIC, the same host at the QUIC port.
  private func withQuic(_ target: RelayTarget, at listed: String?) -> [RelayTarget] {
    guard usesQuic, target.place.isSecure, target.place.proxy == nil,
      let place = target.place.atPort(of: listed)
    else {
      return [target]
    }
    let route = RelayRoute(relay: target.route.relay, quic: place.authority)
    return [
      target, RelayTarget(route: route, place: place, api: target.api, registry: target.registry),
    ]
  }

  /// Returns the named place whose security the listed ones inherit; nil: the list is not used. A plaintext address that the
  /// list lacks may be an encrypting tunnel, which the agent must not bypass.
  private func model(_ named: [ServicePlace], plaintext listed: [String?]) -> ServicePlace? {
    named.first(where: \.isSecure)
      ?? named.first { trustsNetwork || listed.contains($0.endpoint.description) }
  }
}
