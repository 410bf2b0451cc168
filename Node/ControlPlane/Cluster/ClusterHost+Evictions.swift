import ClusterMessages
import ManagedTls
package import NodeCore

// The consequences of a managed cluster's evictions for the other targets of a node. Any thread may ask.
extension ClusterHost {
  /// The number of keys that the roster has evicted; nil: the cluster is not managed.
  package var evictions: Int? { keyRoster?.roster.evictions }
  package var evictedNodes: Set<NodeID> { keyRoster?.roster.evictedNodes ?? [] }

  /// The links of an evicted node close a moment after this has become false.
  package func admits(_ node: NodeID) -> Bool { keyRoster?.roster.admits(node: node) ?? true }

  /// Names a node whose version would drop the retired signing keys, and so the admin tokens that outlast an eviction.
  package var nodeWithoutKeyReplacement: String? {
    standing.value.nodes.filter { id, relay in
      !relay.forgotten && ClusterVersion(release: relay.version) < .keyReplacement && admits(id)
    }.map(\.value.name).min()
  }

  /// Asks the nodes that this one knew, and its seeds, for evictions. Call it before the node listens, and not on a loop.
  package func askForEvictions(_ goOn: () -> Bool) {
    guard let rosterExchange else { return }
    let known: [HostPort]? = loop.call { [self] in
      roster.relays.filter { $0.key != own && admits($0.key) }.compactMap {
        HostPort($0.value.address)
      }
    }
    let places: Set<HostPort> = Set((known ?? []) + settings.seeds)
      .subtracting([settings.advertise ?? settings.listen])
    rosterExchange.catchUp(at: places.sorted { $0.description < $1.description }, goOn)
  }
}
