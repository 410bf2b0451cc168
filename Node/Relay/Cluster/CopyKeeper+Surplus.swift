import Base
import ClusterMessages
import Codec
import Ring

// Copies that no map wants on this node any more are deleted when their owners agree.
extension CopyKeeper {
  /// Asks owners whether copies that no map wants here any more may go.
  func everySecond(_ seconds: Int) {
    guard seconds % Int(Limits.copyLookSeconds) == 0, !isLooking, !copies.isEmpty else { return }
    let map = cluster.map.value
    var byOwner: [NodeID: [UInt16]] = [:]
    for (slot, copy) in copies {
      let placement = map.placement(of: slot)
      if placement.owner == cluster.own || copy.run != 0 && copy.owner == placement.owner {
        continue
      }
      if let next = map.move(of: slot)?.target,
        next.owner == cluster.own || next.followers.contains(cluster.own)
      {
        continue
      }
      byOwner[placement.owner, default: []].append(slot)
    }
    guard let (owner, slots) = byOwner.randomElement(), owner != .none else { return }
    isLooking = true
    let request = ClusterCopiedRequest(slots: SlotList.write(slots)).encoded()
    cluster.calls.ask(owner, "Copied", request, timeout: .seconds(5)) { [self] result in
      isLooking = false
      guard case .success(let bytes) = result,
        let answer = try? ClusterCopiedResponse(decoding: bytes),
        let good = try? SlotList.read(answer.slots), cluster.map.value == map
      else { return }
      for slot in good where slots.contains(slot) { drop(slot) }
    }
  }

  private func drop(_ slot: UInt16) {
    guard let moves = cluster.moves, moves.isIdle(slot),
      copies[slot]?.standing.isPromised(slot, in: cluster.map.value) != true
    else { return }
    moves.isChanging.insert(slot)
    var set = WriteSet()
    let copy = giveUp(slot, into: &set)
    whenIdle(copy) { [set] in
      moves.erase(SlotRows.copied(slot), set) { _ in
        moves.isChanging.remove(slot)
        moves.freed(slot)
      }
    }
  }
}
