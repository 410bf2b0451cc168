import ClusterMessages
import NodeCore

// A map and its annex always travel together.
extension ClusterState {
  mutating func set(_ whole: RingMap) {
    map = whole.encoded
    annex = whole.encodedAnnex
  }

  mutating func set(_ next: RingMap, since before: RingMap) {
    change = next.encodedChanges(since: before)
    annex = next.encodedAnnexChanges(since: before)
  }

  /// Decodes the whole map. Throws if the state has none.
  func ringMap() throws(RingCodecError) -> RingMap { try RingMap(map, annex: annex) }
}
