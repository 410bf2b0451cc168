internal import Json

/// The answer of `GET /v1/relays`.
struct RelayList: Sendable {
  struct Node: Sendable {
    var region: String?
    var grpc: String?
    var grpcTls: String?
    var http: String?
    var httpTls: String?
    var quic: String?
    var registry: String?
    var available: Bool?
  }
  struct Edge: Sendable { var registry: Bool }

  var relays: [Node]
  /// Set by an edge listener. `relays` are then entry points, and each has all services at one address.
  var edge: Edge?
  /// It changes with the addresses of the cluster's nodes; nil: no node answers questions about it.
  var revision: String?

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
    return ranked.sorted { $0.rank < $1.rank }.map({ $0.node })
  }
}

extension RelayList {
  init?(json bytes: [UInt8]) {
    guard let json = JsonValue(parsing: bytes), case .array(let nodes)? = json["relays"] else {
      return nil
    }
    relays = nodes.map { node in
      Node(
        region: node["region"]?.text, grpc: node["grpc"]?.text, grpcTls: node["grpc_tls"]?.text,
        http: node["http"]?.text, httpTls: node["http_tls"]?.text, quic: node["quic"]?.text,
        registry: node["registry"]?.text, available: node["available"] != .bool(false))
    }
    revision = json["revision"]?.text
    edge = json["edge"]?["registry"].map { Edge(registry: $0 == .bool(true)) }
  }
}
