import BaseCrypto
import ClusterMessages
import NodeCore
import PeerRpc
import SlotStore
import Tls

/// A node was started on the data directory of another one, and ends. The nodes that the directory
/// names hear of it, for a second at most, so that an operator who looks for the node there finds
/// out why.
struct ForeignDirectory {
  let identity: NodeIdentity
  let tls: ClusterTlsContext
  let rows: ClusterRows
  let settings: NodeSettings.Cluster

  func tell(index: Int) {
    guard let stored = try? rows.identity(), stored.node != identity.node,
      stored.cluster == identity.cluster,
      let loop = try? EventLoop.start(index: index, name: "word")
    else { return }
    let relays = (try? rows.state())?.relays ?? []
    let owner = relays.first { $0.nodeID == stored.node.value }?.name ?? "\(stored.node)"
    let others = relays.filter { $0.nodeID != identity.node.value && !$0.forgotten }
    let places = Set(settings.seeds + others.compactMap { HostPort($0.address) })
    let calls = ClusterCalls(own: identity.node, tls: tls, loop: loop)
    let request = word("another node's data directory, that of \(owner)")
    let timeout = Interval.milliseconds(Limits.clusterProofMilliseconds)
    let isDone = Signal()
    let left = CountDown(places.count + 1) { isDone.raise() }
    loop.post {
      for place in places {
        calls.ask(at: place, ClusterService.prove, request, timeout: timeout) { _, _ in left.step()
        }
      }
      left.step()
    }
    _ = isDone.wait(milliseconds: Int(Limits.clusterProofMilliseconds) + 500)
    loop.post {
      calls.stop()
      loop.stop()
    }
    loop.join()
  }

  /// Without an id: the node runs on none.
  private func word(_ found: String) -> ClusterProveRequest {
    var relay = ClusterRelay()
    relay.nodeID = identity.node.value
    relay.name = identity.name
    relay.address = (settings.advertise ?? settings.listen).description
    relay.held = found
    return ClusterProveRequest(
      relay: relay, directory: ClusterDataDirectory(run: Random.uint64() | 1), asks: true)
  }
}
