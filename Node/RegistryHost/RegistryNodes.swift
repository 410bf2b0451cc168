package import ControlPlane
import Gossip
import NodeCore
import PeerRpc
import Registry
import RegistryMessages

// Gossip between the nodes of one cluster: the same exchanges as with other relays, over calls between nodes. Each of
// them has shown a certificate of the cluster, so each may hand on records of every origin.
extension RegistryHost {
  private enum Kind: UInt8 { case sync = 1, push = 2 }

  /// Before the cluster opens and before `start`.
  package func enter(_ cluster: ClusterHost) {
    calls = cluster.calls
    news = cluster.news
    let own = cluster.own
    cluster.calls.serve(.gossip) { [self] _, request, reply in
      loop.post { [self] in serve(request, &gossip, &registry, reply) }
    }
    cluster.calls.serve(.tenantGossip) { [self] _, request, reply in
      loop.post { [self] in tenants.serve(request, reply) }
    }
    cluster.observers.append { [self] map in
      loop.post { [self] in receive(map, own: own) }
    }
    let known = cluster.map.value
    loop.post { [self] in receive(known, own: own) }
  }

  /// Calls the nodes that are in the cluster by this map, and no longer those that have gone.
  private func receive(_ map: RingMap, own: NodeID) {
    for node in map.nodes where node.id != own && node.state != .gone {
      if let at = clusterPeers[node.id] {
        gossip.setPeer(at, isGone: false)
        continue
      }
      let name = node.name.isEmpty ? "\(node.id)" : node.name
      let at = gossip.addPeer(GossipPeer(name: name, trust: .everything))
      clusterPeers[node.id] = at
      clusterNodes[at] = node.id
    }
    for (id, at) in clusterPeers where map.node(id).map({ $0.state == .gone }) ?? true {
      gossip.setPeer(at, isGone: true)
    }
    tenants.receive(
      peers: clusterPeers.filter { !gossip.peers[$0.value].isGone }.mapValues {
        gossip.peers[$0].name
      })
  }

  // MARK: asking

  /// `done` is not called once the registry is sealed.
  func ask(
    _ node: NodeID, _ method: BinaryCall, _ call: GossipCall,
    _ done: @escaping @Sendable (RelayDialer.Outcome, _ isSync: Bool) -> Void
  ) {
    guard let calls else { return }
    let (kind, message): (Kind, [UInt8])
    switch call.request {
    case .sync(let request):
      kind = .sync
      message = request.encoded()
    case .push(let request):
      kind = .push
      message = request.encoded()
    }
    let timeout = Interval.seconds(Int64(Limits.gossipCallSeconds))
    calls.call(node, method, [kind.rawValue] + message, timeout: timeout, on: loop) {
      [self] result in
      if isSealed { return }
      let outcome: RelayDialer.Outcome
      switch result {
      case .success(let bytes): outcome = .answer(bytes)
      case .failure(let fault): outcome = .failure(fault.code.grpc, fault.description)
      }
      done(outcome, kind == .sync)
    }
  }

  // MARK: answering

  /// Returns the caller's relay id; nil: it was refused.
  @discardableResult func serve(
    _ request: [UInt8], _ gossip: inout Gossip, _ registry: inout Registry,
    _ reply: @escaping ClusterCalls.Reply
  ) -> String? {
    do throws(Fault) {
      if isSealed { throw Fault(.draining) }
      guard let first = request.first, let kind = Kind(rawValue: first) else {
        throw Fault(.badRequest, "an exchange of registrations that cannot be read")
      }
      let body = Array(request.dropFirst())
      switch kind {
      case .sync:
        let wanted = try AnycastSyncRegistrationsRequest(request: body)
        let answer = try gossip.receiveSync(wanted, .everything, &registry, at: loop.now).encoded()
        reply(.success(answer))
        return wanted.relayID
      case .push:
        let pushed = try AnycastPushRegistrationsRequest(request: body)
        let answer = try gossip.receivePush(pushed, .everything, &registry, at: loop.now).encoded()
        // Once it is on disk here: then the peer need not offer it again.
        afterWrite { fault in reply(fault.map { .failure($0) } ?? .success(answer)) }
        return pushed.relayID
      }
    } catch {
      reply(.failure(error))
      return nil
    }
  }
}
