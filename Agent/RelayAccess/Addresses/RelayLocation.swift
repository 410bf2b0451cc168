/// The gRPC port and the registry that belong to each URL of the token API.
///
/// The hosts stay those that the program named, whatever the list says: they get the agent's credentials.
package struct RelayLocation: Sendable {
  /// The port of a registry that no node has listed yet.
  private static let usualRegistryPort: UInt16 = 50_052

  let apis: [String]
  /// An edge listener has answered, which has all services at one address.
  let isEdge: Bool
  /// One for each URL. A URL that no node lists is a proxy's, and stands for itself.
  package private(set) var relays: [String] = []
  /// Empty if the registry is off.
  package private(set) var registries: [String] = []
  /// False while a node that has just started may still list its ports.
  private(set) var isFinal = true
  /// The addresses of the node that has answered. Later races try them at once.
  private(set) var leads: [String] = []
  /// The places of a remembered node that has answered in place of the named ones.
  private(set) var standIn: (api: ServicePlace, relay: ServicePlace)?

  init(
    of apis: [ServicePlace], in list: RelayList, answering url: String? = nil,
    remembered: ServicePlace? = nil
  ) {
    self.apis = apis.map { $0.url }
    isEdge = list.edge != nil
    for api in apis {
      let (relay, registry) = Self.ports(of: api, in: list)
      relays.append(relay ?? api.url)
      if let registry { registries.append(registry) }
      if relay == nil, !list.isComplete { isFinal = false }
      if api.url == url { leads = [api.address, relay, registry].compactMap { $0 } }
    }
    guard let remembered else { return }
    let relay: ServicePlace =
      remembered.atPort(of: Self.ports(of: remembered, in: list).relay) ?? remembered
    standIn = (remembered, relay)
    leads = [relay.address]
  }

  private static func ports(of api: ServicePlace, in list: RelayList)
    -> (relay: String?, registry: String?)
  {
    if let edge = list.edge { return (api.address, edge.registry ? api.address : nil) }
    func http(_ node: RelayList.Node) -> String? { api.isSecure ? node.httpTls : node.http }
    let same = list.relays.filter { HostAndPort(http($0))?.port == api.endpoint.port }
    let node = same.first { http($0) == api.authority } ?? same.first
    let relay = api.atPort(of: api.isSecure ? node?.grpcTls : node?.grpc)?.address
    // A node that lists only its other ports has no registry.
    let known = node ?? list.relays.first { $0.grpc != nil || $0.grpcTls != nil }
    guard let port = known == nil ? usualRegistryPort : HostAndPort(known?.registry)?.port else {
      return (relay, nil)
    }
    var registry = api.endpoint
    registry.port = port
    return (relay, "http://" + registry.description)
  }
}
