import DataPlane
import NodeCore
import Ownership

// A switchover seals slots as a move does, so the two must not have the same slot at once.
extension SlotMoves {
  /// Keeps moves away from those of the slots that are idle, until `release` or a map that takes them. A promotion that still
  /// waits for its target has changed nothing, and is dropped for that.
  /// - Returns: the reserved slots.
  func reserve(_ slots: [UInt16]) -> [UInt16] {
    for slot in slots {
      guard let leaving = sources[slot], leaving.isPromotion, !leaving.isEnded,
        leaving.machine.phase == .offering
      else { continue }
      leaving.isEnded = true
      sources[slot] = nil
      gate.clear(slot)
    }
    let idle = slots.filter { isIdle($0) && map.owner(of: $0) == own }
    for slot in idle { states.begin(.reserved, slot) }
    return idle
  }

  /// Unseals those of the slots that are still reserved, and lets them move again.
  func release(_ slots: [UInt16]) {
    for slot in slots where states[slot] == .reserved {
      states.end(slot)
      gate.open(slot, serial: nextSerial())
      freed(slot)
    }
  }

  /// Whether the slot is served while its pages go to a node that does not follow it.
  func isCopyingPages(_ slot: UInt16) -> Bool {
    sources[slot].map { !$0.isPromotion && !$0.isEnded && $0.machine.serves } ?? false
  }
}
