import AdminMessages
import ClusterMessages
import ControlPlane
import DataPlane
import Membership
import NodeCore

/// Answers operators' questions about the cluster, as this node sees it.
enum ClusterAdmin {
  /// `reply` on `home`.
  static func nodes(
    _ node: any OperatedNode, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<AdminListNodesResponse, Fault>) -> Void
  ) {
    guard let cluster = node.cluster else { return reply(.failure(RingAdmin.noCluster)) }
    cluster.loop.post {
      cluster.refreshStanding()
      let answer = list(cluster)
      home.post { reply(.success(answer)) }
    }
  }

  private static func list(_ cluster: ClusterHost) -> AdminListNodesResponse {
    let standing = cluster.standing.value
    let map = cluster.map.value
    var out = AdminListNodesResponse()
    out.cluster = cluster.clusterName
    out.version = map.version
    out.revision = map.revision
    out.metadata = cluster.etcd.status
    out.nodes = standing.nodes.map { id, relay in
      var row = AdminClusterNode()
      row.nodeID = id.description
      row.name = relay.name
      row.zone = relay.zone
      row.region = relay.region
      row.weight = UInt32(map.node(id)?.weight ?? Int(relay.weight))
      row.address = relay.address
      row.member =
        id == cluster.own ? "self" : standing.members[id].map { "\($0)" } ?? "unknown"
      row.ring = map.node(id).map { "\($0.state)" } ?? ""
      row.owned = UInt32(map.load(of: id).owned)
      row.incarnation = relay.incarnation
      row.grpc = [relay.grpcTls, relay.edgeTls].first { !$0.isEmpty } ?? relay.grpc
      row.http = [relay.httpTls, relay.edgeTls].first { !$0.isEmpty } ?? relay.http
      row.edgeTls = relay.edgeTls
      row.registry = relay.registry
      row.version = relay.version
      row.commit = relay.commit
      if let trip = standing.roundTrips[id] {
        row.rttLeastNs = trip.least
        row.rttMedianNs = trip.median
      }
      if let load = relay.load {
        row.hasLoad = true
        row.sessions = load.sessions
        row.channels = load.channels
        row.draining = load.draining
        row.copiesWanted = UInt32(clamping: load.copiesWanted)
        row.copiesWhole = UInt32(clamping: load.copiesWhole)
        row.copiesBehindBytes = load.copiesBehindBytes
      }
      row.hostsMetadata = id == standing.host
      row.forgotten = relay.forgotten
      if let held = cluster.witness.held(id, relay) { (row.held, row.advice) = held }
      return row
    }.sorted { ($0.name, $0.nodeID) < ($1.name, $1.nodeID) }
    return out
  }

  /// Founds the cluster on a node that waits for one; `reply` on `home`.
  static func initialize(
    _ node: any OperatedNode, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<AdminInitClusterResponse, Fault>) -> Void
  ) {
    guard let cluster = node.cluster else { return reply(.failure(RingAdmin.noCluster)) }
    cluster.loop.post {
      guard cluster.maps.newest.version == 0, cluster.keeper == nil else {
        let fault = Fault(.conflict, "\(cluster.name) is in cluster \(cluster.clusterName) already")
        return home.post { reply(.failure(fault)) }
      }
      cluster.bootstrap.found { fault in
        let result: Result<AdminInitClusterResponse, Fault>
        if let fault {
          result = .failure(fault)
        } else {
          result = .success(
            AdminInitClusterResponse(
              cluster: cluster.clusterName, version: max(1, cluster.maps.newest.version)))
        }
        home.post { reply(result) }
      }
    }
  }

  // MARK: for clients that choose the nearest

  /// `GET /v1/relays`: the nodes that serve agents, as JSON. A node of its own lists itself.
  ///
  /// A wildcard host is replaced with the host of the node's cluster address, or outside a cluster with that of `authority`,
  /// the request's `Host`. With nil for `authority`, wildcards stay.
  static func relays(
    _ node: any OperatedNode, askedAt authority: String?,
    _ done: @escaping @Sendable ([UInt8]) -> Void
  ) {
    guard let cluster = node.cluster else {
      let addresses = node.context.publicAddresses.value
      node.plane.gatherFacts { facts in
        var relay = ClusterRelay(listing: addresses)
        relay.name = node.settings.nodeName
        relay.load = ClusterLoad(
          sessions: UInt64(facts.sessions), channels: UInt64(facts.channels),
          draining: node.readiness.isDraining)
        if let authority {
          let asked = HostPort(authority) ?? HostPort(authority + ":0")
          relay.replaceWildcards(
            with: asked.flatMap { $0.isWildcard ? nil : $0.host } ?? "localhost")
        }
        done(RelayListJson.bytes([(relay, "self", nil, 0)]))
      }
      return
    }
    let standing = cluster.standing.value
    let map = cluster.map.value
    let rows = standing.nodes.filter { !$0.value.forgotten }.map { id, relay in
      let member = id == cluster.own ? "self" : standing.members[id].map { "\($0)" } ?? "unknown"
      var relay = relay
      if authority != nil, let host = HostPort(relay.address)?.host {
        relay.replaceWildcards(with: host)
      }
      return (relay, member, standing.roundTrips[id]?.median, map.load(of: id).owned)
    }.sorted { $0.0.name < $1.0.name }
    let answer = RelayListJson.bytes(rows, revision: standing.addressRevision)
    node.loops[0].post { done(answer) }
  }
}

extension ClusterRelay {
  fileprivate mutating func replaceWildcards(with host: String) {
    for listener in [\Self.grpc, \.grpcTls, \.http, \.httpTls, \.quic, \.registry] {
      guard let bound = HostPort(self[keyPath: listener]), bound.isWildcard else { continue }
      self[keyPath: listener] = HostPort(host: host, port: bound.port).description
    }
  }
}
