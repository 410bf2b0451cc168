package import AdminMessages
package import ClusterMessages
import NodeCore
import PeerRpc
import Replication

extension RingAdmin {
  /// Finds a node by its name or id.
  private func find(_ name: String, _ keeper: RingKeeper) throws(Fault) -> (NodeID, ClusterRelay) {
    let found = keeper.now.relays.filter { $0.value.name == name || $0.key.description == name }
    guard let (id, relay) = found.first(where: { !$0.value.forgotten }) ?? found.first else {
      throw Fault(.notFound, "no node \(name)")
    }
    return (id, relay)
  }

  /// Passes an operator's decision between a backup and newer replicas to the restored node.
  func resolve(
    _ keeper: RingKeeper, _ request: AdminResolveRestoreRequest,
    _ reply: @escaping ClusterCalls.Reply
  ) throws(Fault) {
    let (id, relay) = try find(request.node, keeper)
    local.calls.ask(id, ClusterService.resolve, request, timeout: local.callTimeout) { result in
      reply(
        result.map { $0.encoded() }.mapError { fault in
          if fault.code == .conflict { return fault }
          return Fault(.unavailable, "\(relay.name) does not answer: \(fault)")
        })
    }
  }

  /// A node whose disk is lost, or an old copy, goes on with the data directory it has, or has next. Without the operator's
  /// word for the loss this only says what is lost.
  func replace(
    _ keeper: RingKeeper, _ request: AdminReplaceNodeRequest, _ reply: @escaping ClusterCalls.Reply
  ) throws(Fault) {
    let (id, relay) = try find(request.node, keeper)
    if relay.forgotten {
      throw Fault(
        .conflict,
        "\(relay.name) was forgotten, and others have its slots: posthouse node join \(relay.name)")
    }
    if witness.servesWell(id) {
      // The node was taken in as a learner before the command came.
      if relay.losses > 0, local.settings.failoverAfter.nanoseconds > 0 {
        let out = AdminReplaceNodeResponse(node: relay.name, done: request.allowLoss)
        return reply(.success(out.encoded()))
      }
      throw Fault(
        .conflict,
        "\(relay.name) serves by the data directory that the cluster knows: there is nothing to replace"
      )
    }
    let map = keeper.now.ledger.current
    let slots = (0..<UInt16(clamping: map.slotCount)).filter { map.owner(of: $0) == id }
    var out = AdminReplaceNodeResponse()
    out.node = relay.name
    out.slots = UInt32(slots.count)
    out.address = relay.address
    out.held = witness.held(id, roster.relays[id] ?? relay)?.why ?? ""
    let others = map.nodes.filter { $0.id != id }
    let found = out
    let poll = SuccessorPoll(local: local, roster: roster, members: members, keeper: keeper)
    poll.run(for: slots, among: others, commits: request.allowLoss) { result in
      switch result {
      case .success(let successors):
        replace(keeper, relay, slots, successors, found, allowLoss: request.allowLoss, reply)
      case .failure(let fault): reply(.failure(fault))
      }
    }
  }

  private func replace(
    _ keeper: RingKeeper, _ relay: ClusterRelay, _ slots: [UInt16], _ successors: Successors,
    _ found: AdminReplaceNodeResponse, allowLoss: Bool, _ reply: @escaping ClusterCalls.Reply
  ) {
    let id = NodeID(relay.nodeID)
    var out = found
    let inherited = successors.slots
    out.inherited = UInt32(inherited.count)
    out.clean = UInt32(successors.clean.count)
    inquiry.gatherNames(in: slots.filter { !inherited.contains($0) }) { names, silent in
      out.channels = names.channels
      out.tenants = names.tenants
      out.silent = silent.map { roster.name(of: $0) }.sorted()
      guard allowLoss else { return reply(.success(out.encoded())) }
      let answer = out
      keeper.change({ draft in
        // After the failover, the coordinator may have accepted the directory by itself.
        if draft.relays[id]?.losses == relay.losses { draft.relays[id]?.losses += 1 }
        successors.ballot.replaceDisk(of: id, in: &draft.ledger)
      }) { result in
        reply(
          result.map { _ in
            var answer = answer
            answer.done = true
            return answer.encoded()
          })
      }
    }
  }
}

extension ClusterService {
  /// The metadata's host to a restored owner: an operator's decision. Its messages are those of `admin.proto`.
  package static let resolve = Method<AdminResolveRestoreRequest, AdminResolveRestoreResponse>(
    "Resolve")
}
