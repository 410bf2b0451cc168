package import ClusterMessages
package import DataPlane
package import ManagedTls
package import NodeCore
package import PeerRpc
package import Tls

// What the other targets of a node use. `LocalNode` documents the members that are passed on.
extension ClusterHost {
  package var node: NodeContext { local.node }
  package var plane: DataPlaneHost { local.plane }
  package var settings: NodeSettings.Cluster { local.settings }
  package var own: NodeID { local.own }
  package var name: String { local.name }
  package var clusterName: String { local.clusterName }
  package var incarnation: UInt64 { local.incarnation }
  package var tls: ClusterTlsContext { local.tls }
  package var keyRoster: RosterStore? { local.keyRoster }
  package var loop: EventLoop { local.loop }
  package var calls: ClusterCalls { local.calls }
  package var news: NewsBoard { local.news }
  package var map: Guarded<RingMap> { local.map }
  package var standing: Guarded<ClusterStanding> { local.standing }
  package var links: LinkHost { local.links }
  package var gate: SlotGate { local.gate }

  // MARK: before `open`

  package var slots: (any SlotHolder)? {
    get { local.slots }
    set { local.slots = newValue }
  }
  package var accounts: (any ClusterAccounts)? {
    get { local.accounts }
    set { local.accounts = newValue }
  }
  /// Called on the cluster's loop with each newer map, once it is on disk here.
  package var observers: [@Sendable (RingMap) -> Void] {
    get { maps.observers }
    set { maps.observers = newValue }
  }

  /// Answers the calls of a method on the cluster's loop.
  package func serve<Request, Response>(
    _ method: ClusterService.Method<Request, Response>,
    _ handler: @escaping ClusterCalls.Serve<Request, Response>
  ) {
    local.serve(method, handler)
  }

  // MARK: while the node runs

  package var status: NodeStatus { local.status }
  package var isSealed: Bool { status.isSealed }
  package var keeper: RingKeeper? { metadata.keeper }
  package var hostsMetadata: Bool { metadata.isHostedHere }
  package var silence: Silence {
    get { local.silence }
    set { local.silence = newValue }
  }

  package func byMap(_ slot: UInt16) -> NodeID { local.byMap(slot) }
  package func refreshStanding() { members.refreshStanding() }

  /// Nodes that have channels, by the last map. From any thread.
  package var owners: [NodeID] {
    let map = map.value
    return map.nodes.map(\.id).filter { map.load(of: $0).owned > 0 }
  }

  /// Returns a node's name, or its id. From any thread.
  package func shownName(of id: NodeID) -> String { standing.value.nodes[id]?.name ?? "\(id)" }

  package var callTimeout: Interval { local.callTimeout }

  package func requireKeeper() throws(Fault) -> RingKeeper {
    guard let keeper else { throw Fault(.unavailable, "\(name) does not host the metadata") }
    return keeper
  }
}
