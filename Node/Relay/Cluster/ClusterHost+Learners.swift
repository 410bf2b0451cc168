import Base
import ClusterMessages
import Loop
import Report
import Ring
import Settings

// A node on an empty or older data directory serves nothing, so its slots fail over. From then on its last disk has nothing
// that the others lack, and no operator needs to accept a loss.
extension ClusterHost {
  /// Accepts the directories of doubted nodes that own no slot. Such a node votes on a slot only after its copy has caught up.
  func admitLearners() {
    guard host == own, let keeper, proof.phase == .proved, settings.failoverAfter.nanoseconds > 0
    else { return }
    for id in proof.doubted.keys.sorted() where mayLearn(id) {
      let (losses, name) = (known[id]?.losses, relays[id]?.name ?? "\(id)")
      var isAdmitted = false
      keeper.change({ draft in
        isAdmitted =
          draft.relays[id]?.losses == losses && draft.ledger.current.load(of: id).owned == 0
        if isAdmitted { draft.relays[id]?.losses += 1 }
      }) { [node] result in
        guard isAdmitted, case .success = result else { return }
        node.log.warn(
          "a node has lost its data directory, and is filled from copies", ["peer": .of(name)])
      }
    }
  }

  private func mayLearn(_ id: NodeID) -> Bool {
    let (map, now) = (map.value, loop.now.monotonic)
    // A process elsewhere, or on a copy of the directory, may be a twin of a node that is only cut off.
    guard id != own, let found = proof.doubted[id], now - found.at < .seconds(5),
      found.doubt != .copy, found.ended.isEmpty, found.address == relays[id]?.address,
      relays[id]?.forgotten == false, known[id]?.isAwaited == false
    else { return false }
    let load = map.load(of: id)
    // The last disk's votes may be needed for the slots of a node that is away.
    return load.owned == 0 && load.copies > 0
      && map.nodes.allSatisfy { $0.id == id || servesWell($0.id) }
  }
}
