import AdminMessages
import BaseCrypto
import ClusterMessages
package import ControlPlane
import Digest
import ManagedTls
import Membership
import NodeCore
import SlotStore

extension ClusterStanding {
  /// A digest of the addresses at which agents reach the nodes.
  package var addressRevision: String {
    let rows: [String] = nodes.values.filter { !$0.forgotten }.map {
      "\($0.address) \($0.grpc) \($0.grpcTls) \($0.http) \($0.httpTls) \($0.edgeTls)"
    }
    return Text.hex(sha256(utf8: rows.sorted().joined(separator: ",")).prefix(8))
  }

  /// Returns the nodes that have this listener, in the order of their names.
  fileprivate func entryPoints(at listener: (ClusterRelay) -> String) -> [EntryPoint] {
    let listed: [ClusterRelay] = nodes.values.filter { !$0.forgotten && !listener($0).isEmpty }
    return listed.sorted { $0.name < $1.name }.map { relay in
      let isDown: Bool = [.dead, .left].contains(members[NodeID(relay.nodeID)])
      return EntryPoint(
        address: listener(relay), region: relay.region,
        isAvailable: !isDown && relay.load?.draining != true)
    }
  }
}

extension ClusterHost {
  /// The token APIs with TLS of the nodes that are not drained. In a managed cluster, these are the edge listeners.
  fileprivate var stayingEntryPoints: [EntryPoint] {
    let ring: RingMap = map.value
    return standing.value.entryPoints { relay in
      if ring.node(NodeID(relay.nodeID))?.state == .draining { return "" }
      if keyRoster != nil { return relay.edgeTls }
      guard let place = HostPort(relay.httpTls), !place.isLoopback, !place.isWildcard else {
        return ""
      }
      return relay.httpTls
    }
  }
}

extension OperatedNode {
  /// Whether agents connect straight to the edge listeners of a managed cluster. The two settings tell of a proxy.
  var listsNodeEdges: Bool {
    cluster?.keyRoster != nil && settings.public.edges.isEmpty && settings.edge == nil
  }

  /// The entries of `public.edges`, or else the nodes' edge listeners in the order of the nodes' names.
  var entryPoints: [EntryPoint] {
    guard listsNodeEdges, let standing = cluster?.standing.value else {
      return settings.public.edges.map { EntryPoint(address: $0.description) }
    }
    return standing.entryPoints { $0.edgeTls }
  }

  /// The URLs for a new credential. The names of `public.edges` outlast the nodes, so they have precedence.
  var credentialUrls: [String] {
    guard settings.public.edges.isEmpty, settings.edge == nil, let cluster else {
      return settings.public.edges.map { "https://\($0)" }
    }
    return EntryPoint.acrossRegions(cluster.stayingEntryPoints).map { "https://" + $0.address }
  }

  /// The URLs of the nodes' edge listeners.
  var edgeUrls: [String] { listsNodeEdges ? entryPoints.map { "https://" + $0.address } : [] }

  /// The CAs of those listeners, in DER. The list is empty if the operator has set `tls.cert`.
  var edgeCaList: [[UInt8]] {
    guard let store = cluster?.keyRoster,
      settings.tls?.certificate == store.directory.edgeCertificate
    else { return [] }
    return ((try? store.roster.trustedCAs()) ?? []).map(\.der)
  }

  func describeDirectory() throws(Fault) -> AdminDirectoryFacts {
    let rows: ClusterRows = ClusterRows(store: store)
    guard let known = try rows.identity() else {
      return AdminDirectoryFacts(isUsed: try !rows.isUnused())
    }
    return AdminDirectoryFacts(cluster: known.cluster, nodeID: known.node.value, isUsed: true)
  }
}
