import Base
import ClusterMessages
import Codec
import Membership
import Replication
import Ring

/// Where slots go on whose owner gives them up.
struct Heirs: Sendable {
  /// The node that has the best copy of each slot of which there is any.
  var nodes: [UInt16: NodeID] = [:]
  /// Slots in which nothing was stored, by every whole copy of them.
  var empty: Set<UInt16> = []
}

extension ClusterHost {
  /// Asks the nodes that stay what they have of slots whose owner will not come back. `done` with the node that has the best copy
  /// of each; of equals the one that inherits least. A fault: a node that is there does not answer, and may have the best one.
  func heirs(
    of slots: [UInt16], among nodes: [RingNode], _ done: @escaping (Result<Heirs, Fault>) -> Void
  ) {
    let asked = nodes.filter { $0.state != .gone }.map(\.id)
    if slots.isEmpty || asked.isEmpty { return done(.success(Heirs())) }
    let request = ClusterCopiesRequest(slots: SlotList.write(slots)).encoded()
    let gathering = CopyGathering(left: asked.count, done)
    for id in asked {
      calls.ask(id, "Copies", request, timeout: .milliseconds(Limits.clusterCallMilliseconds)) {
        [self] result in
        let answer = (try? result.get()).flatMap { try? ClusterCopiesResponse(decoding: $0) }
        var isThere = membership?.member(id)?.state == .alive
        // One of a version without copies has none.
        if case .failure(let fault) = result, fault.code == .unimplemented { isThere = false }
        if answer == nil, isThere { gathering.silent = relays[id]?.name ?? "\(id)" }
        gathering.receive(answer?.holdings ?? [], from: id)
      }
    }
  }
}

/// Compares what nodes have of slots. On the cluster's loop.
private final class CopyGathering: @unchecked Sendable {
  private var left: Int
  private var found: [UInt16: [(rank: ReplicaRank, node: NodeID)]] = [:]
  private var used: Set<UInt16> = []
  var silent = ""
  private let done: (Result<Heirs, Fault>) -> Void
  init(left: Int, _ done: @escaping (Result<Heirs, Fault>) -> Void) {
    self.left = left
    self.done = done
  }

  func receive(_ holdings: [ClusterCopyHolding], from node: NodeID) {
    for one in holdings {
      let slot = UInt16(clamping: one.slot)
      found[slot, default: []].append(
        (ReplicaRank(epoch: one.epoch, incarnation: one.incarnation, position: one.position), node))
      if !one.empty { used.insert(slot) }
    }
    left -= 1
    if left > 0 { return }
    if !silent.isEmpty {
      return done(
        .failure(Fault(.unavailable, "\(silent) does not say which copies it has: try again")))
    }
    var heirs = Heirs()
    var shares: [NodeID: Int] = [:]
    for (slot, list) in found.sorted(by: { $0.key < $1.key }) {
      let top = list.map(\.rank).max()
      let best = list.filter { $0.rank == top || !used.contains(slot) }.map(\.node)
      guard let heir = best.min(by: { (shares[$0] ?? 0, $0) < (shares[$1] ?? 0, $1) }) else {
        continue
      }
      heirs.nodes[slot] = heir
      if !used.contains(slot) { heirs.empty.insert(slot) }
      shares[heir, default: 0] += 1
    }
    done(.success(heirs))
  }
}
