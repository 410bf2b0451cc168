import Base
import Ring

/// A quorum of the slot's replicas has all its changes up to this position of the owner's log.
public struct SlotWatermark: Equatable, Sendable {
  public var slot: UInt16
  public var position: UInt64
}

/// The writes and requests of an owner that wait for quorums. Writes have no waiter each: a slot's watermark covers them all.
struct CommitWaits: Sendable {
  /// The positions of each slot's writes that no watermark has covered. Slots that the node does not serve are `parked`, and
  /// cost nothing until it does. No slot is in both.
  private var uncommitted = SlotTable<ClosedRange<UInt64>>()
  private var parked = SlotTable<ClosedRange<UInt64>>()
  /// The slots that each request still waits for. None is empty.
  private var waiters: [(id: UInt64, slots: [UInt16], position: UInt64)] = []

  var slotsWithWrites: [UInt16] { uncommitted.keys }
  var slotCount: Int { Set(uncommitted.keys + waiters.flatMap(\.slots)).count }

  mutating func addWrite(to slot: UInt16, at position: UInt64, isOwned: Bool) {
    if isOwned {
      uncommitted[slot] = (uncommitted[slot]?.lowerBound ?? position)...position
    } else {
      parked[slot] = (parked[slot]?.lowerBound ?? position)...position
    }
  }

  mutating func receiveOwned(_ isOwned: (UInt16) -> Bool) {
    let all = Array(uncommitted) + Array(parked)
    uncommitted = [:]
    parked = [:]
    for (slot, writes) in all {
      if isOwned(slot) { uncommitted[slot] = writes } else { parked[slot] = writes }
    }
  }

  mutating func add(_ waiter: UInt64, for slots: [UInt16], position: UInt64) {
    invariant(!slots.isEmpty, "waiter \(waiter) waits for nothing")
    waiters.append((waiter, slots, position))
  }

  mutating func remove(_ waiter: UInt64) { waiters.removeAll { $0.id == waiter } }

  /// Forgets all waits in these slots, and returns the waiters among them.
  mutating func abandon(_ slots: [UInt16]) -> [UInt64] {
    for slot in slots {
      uncommitted[slot] = nil
      parked[slot] = nil
    }
    let gone = Set(slots)
    defer { waiters.removeAll { !gone.isDisjoint(with: $0.slots) } }
    return waiters.filter { !gone.isDisjoint(with: $0.slots) }.map(\.id)
  }

  /// Removes the waits that quorums cover. `committed`: a slot's committed position; nil: it has no quorum.
  mutating func release(_ committed: (UInt16) -> UInt64?) -> (
    watermarks: [SlotWatermark], waiters: [UInt64]
  ) {
    var (watermarks, ended): ([SlotWatermark], [UInt64]) = ([], [])
    for (slot, writes) in uncommitted {
      guard let position = committed(slot), position >= writes.lowerBound else { continue }
      if watermarks.isEmpty { watermarks.reserveCapacity(uncommitted.count) }
      watermarks.append(SlotWatermark(slot: slot, position: position))
    }
    for mark in watermarks {
      let last = uncommitted[mark.slot]!.upperBound
      uncommitted[mark.slot] = mark.position < last ? (mark.position + 1)...last : nil
    }
    for at in waiters.indices {
      let asked = waiters[at].position
      waiters[at].slots.removeAll { committed($0).map { $0 >= asked } ?? false }
      if waiters[at].slots.isEmpty { ended.append(waiters[at].id) }
    }
    if !ended.isEmpty { waiters.removeAll { $0.slots.isEmpty } }
    return (watermarks, ended)
  }
}
