import ClusterMessages
import ControlPlane
import NodeCore
import PeerRpc
import Token

// A node that cannot enforce a key's binding refuses the key. So that an agent's key works at every node, none is issued before
// every node has said that it enforces them. On loop 0.
extension ClusterTokens {
  /// Asks all other nodes, once the caller is known: a stranger learns no names. `done` gets nil when all agree.
  func requireBoundKeys(
    for request: TokenRequest, _ wait: TokenWait, _ done: @escaping (Fault?) -> Void
  ) {
    guard let home = request.home else { return askForBoundKeys(others[...], OnLoop(done)) }
    prove(request, home, wait) { [self] result in
      if case .failure(let fault) = result { return done(fault) }
      askForBoundKeys(others[...], OnLoop(done))
    }
  }

  private func askForBoundKeys(_ peers: ArraySlice<NodeID>, _ back: OnLoop<Fault?>) {
    guard let peer = peers.first else { return back.done(nil) }
    guard let entry = map.node(peer), entry.state != .gone else {
      return askForBoundKeys(peers.dropFirst(), back)
    }
    let name = entry.name
    host.calls.call(peer, ClusterService.boundKeys, ClusterEmpty(), timeout: .seconds(2), on: loop)
    {
      [self] result in
      guard case .failure(let fault) = result else {
        return askForBoundKeys(peers.dropFirst(), back)
      }
      let rule = "bound keys are issued once every node enforces them"
      back.done(
        fault.code == .unimplemented
          ? Fault(.unimplemented, "\(rule): node \(name) runs an older version")
          : Fault(.unavailable, "\(rule): node \(name) does not answer"))
    }
  }
}
