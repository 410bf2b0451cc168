import Base
import Ring

/// Knows for each slot since which version of the map it has had its present followers, as far as this process has seen.
///
/// An in-sync mark holds only while the followers stay the same. That they are the same *again* is not enough: in between, the
/// owner may have acknowledged alone, or with another node. So a version that this process has missed ends all earlier marks.
///
/// A mark still outlives a change of followers that is taken back if the followers run version 0.2.0, or if only a lost disk
/// knew of the change.
struct FollowerHistory: Sendable {
  private var last: RingMap?
  /// By slot, a version from 1 to that of `last`.
  private var since: [UInt64] = []

  mutating func receive(_ map: RingMap) {
    guard map.version > 0 else { return }
    defer { last = map }
    if last?.version == map.version, since.count == map.slotCount { return }
    guard let last, last.version + 1 == map.version, last.slotCount <= map.slotCount else {
      since = Array(repeating: map.version, count: map.slotCount)
      return
    }
    since += repeatElement(map.version, count: map.slotCount - since.count)
    for slot in 0..<UInt16(clamping: map.slotCount)
    where last.epoch(of: slot) != map.epoch(of: slot)
      || last.followerSlice(of: slot).sorted() != map.followerSlice(of: slot).sorted()
    {
      since[Int(slot)] = map.version
    }
  }

  /// Whether a mark of the version `layout`, from the slot's present epoch, still holds in `map`.
  func holds(_ layout: UInt64, of slot: UInt16, in map: RingMap) -> Bool {
    let isKnown: Bool = last?.version == map.version && Int(slot) < since.count
    let earliest = isKnown ? since[Int(slot)] : map.version
    return layout > 0 && (earliest...map.version).contains(layout)
  }
}
