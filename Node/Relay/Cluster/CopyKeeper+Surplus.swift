import Base
import ClusterMessages
import Codec
import Ring
import Settings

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

  /// Returns the slots of this node whose copies on `holder` may be deleted.
  func surplus(among slots: [UInt16], at holder: NodeID) -> [UInt16] {
    let copied = cluster.copies?.copied.value ?? [:]
    let map = cluster.map.value
    return slots.filter { slot in
      guard Int(slot) < map.slotCount, map.owner(of: slot) == cluster.own,
        cluster.review?.stages[slot] == nil
      else { return false }
      // A copy that is sent no changes is worth less each day.
      if !cluster.settings.copies { return true }
      let followers = map.placement(of: slot).followers
      return !followers.contains(holder) && (followers.isEmpty || copied[slot] == true)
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
