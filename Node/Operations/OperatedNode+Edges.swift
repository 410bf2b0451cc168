import AdminMessages
import BaseCrypto
import ClusterMessages
import ControlPlane
import ManagedTls
import Membership
import NodeCore
import SlotStore

/// An HTTPS address that leads to an edge listener.
struct EntryPoint {
  var address: String
  var region: String = ""
  var isAvailable: Bool = true
}

extension OperatedNode {
  /// Whether agents connect straight to the edge listeners of a managed cluster. The two settings tell of a proxy.
  private var listsNodeEdges: Bool {
    cluster?.keyRoster != nil && settings.public.edges.isEmpty && settings.edge == nil
  }

  /// The entries of `public.edges`, or else the nodes' edge listeners in the order of the nodes' names.
  var entryPoints: [EntryPoint] {
    guard listsNodeEdges, let standing = cluster?.standing.value else {
      return settings.public.edges.map { EntryPoint(address: $0.description) }
    }
    let nodes: [ClusterRelay] = standing.nodes.values.filter {
      !$0.forgotten && !$0.edgeTls.isEmpty
    }
    return nodes.sorted { $0.name < $1.name }.map { relay in
      let isDown: Bool = [.dead, .left].contains(standing.members[NodeID(relay.nodeID)])
      return EntryPoint(
        address: relay.edgeTls, region: relay.region,
        isAvailable: !isDown && relay.load?.draining != true)
    }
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
