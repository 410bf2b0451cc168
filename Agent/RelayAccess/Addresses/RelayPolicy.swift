/// A route, and the places that it stands for.
struct RelayTarget: Sendable {
  var route: RelayRoute
  var place: ServicePlace
  /// The node's token API and registry; nil: they are not known.
  var api: ServicePlace?
  var registry: ServicePlace?
}

/// Decides which listed addresses may get an agent's credentials. After a named address with TLS, only listed ones with TLS
/// may, and `ServicePlace.sibling` says which certificate they must have. A listed wildcard is ignored, and so is loopback
/// unless the named address is loopback.
struct RelayPolicy: Sendable {
  /// The places that the program named; neither list is empty.
  let relays: [ServicePlace]
  let apis: [ServicePlace]
  /// The program asked for the nearest node, and so vouches for the network to plaintext addresses.
  var trustsNetwork = false
  var usesQuic = true
  var carriers = CarrierChoice.auto
  /// The token API has named `relays`, one for each of `apis`.
  var isLocated = false
  var isGuest = false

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
    let relay = model(relays, plaintext: list.relays.map({ $0.grpc }))
    let api = model(apis, plaintext: list.relays.map({ $0.http }))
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
    return own + listed.prefix(AccessLimits.listedRelays).flatMap { $0 }
  }

  /// Returns the ways to a target, which is one of `count`.
  ///
  /// WebSocket goes to the node's token API. But a relay that the program has named may be a tunnel, which the agent must not
  /// bypass: it leaves that address only if it has no other carrier, and a server there has refused WebSocket.
  func entrance(to target: RelayTarget, of count: Int, mayFallBack: Bool = true) -> Entrance {
    let place = target.place
    let timeouts = ConnectionTimeouts(addresses: count)
    if target.route.quic != nil { return Entrance(place, [Way(place, .http3, timeouts)], carriers) }
    let hasHttp2 = carriers.allows(.http2) && place.network.offers(.http2, to: place)
    var ways = [Way(place, .http2, timeouts)]
    guard mayFallBack || !hasHttp2 else { return Entrance(place, ways, carriers) }
    let api = Way(target.api ?? (target.route.isNamed ? apis[0] : place), .websocket, timeouts)
    if isLocated || !target.route.isNamed || api.place.address == place.address {
      return Entrance(place, ways + [api], carriers)
    }
    ways.append(Way(place, .websocket, timeouts))
    api.awaitsRefusal = true
    return Entrance(place, hasHttp2 ? ways : ways + [api], carriers)
  }

  /// Returns the token API that belongs to a named relay: the named one at its position, else its node's, else one on its host.
  private func api(beside relay: ServicePlace, _ node: RelayList.Node?, in list: RelayList)
    -> ServicePlace?
  {
    let paired = zip(relays, apis).first { $0.0.address == relay.address }?.1
    if relays.count == 1 || relays.count == apis.count && paired?.host == relay.host {
      return paired
    }
    let listed = model(apis, plaintext: list.relays.map({ $0.http }))?.sibling(
      plaintext: node?.http, tls: node?.httpTls)
    return listed ?? apis.first { $0.host == relay.host }
  }

  /// Returns the target and, if it has TLS and no proxy and its node offers QUIC, the same host at the QUIC port.
  private func withQuic(_ target: RelayTarget, at listed: String?) -> [RelayTarget] {
    guard usesQuic, carriers.allows(.http3), target.place.isSecure, target.place.proxy == nil,
      let place = target.place.atPort(of: listed), place.network.offers(.http3, to: place)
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
    named.first(where: { $0.isSecure })
      ?? named.first { trustsNetwork || listed.contains($0.endpoint.description) }
  }
}
