import ClusterMessages
import Etcd
import NodeCore

extension ClusterState {
  /// The newest map of all, and of each node what it said last.
  static func merged(_ states: [ClusterState]) -> ClusterState? {
    var out: ClusterState?
    var revision: UInt64 = 0
    // The newest list goes first: an older one may not know that a node was forgotten.
    for state in states.sorted(by: { $0.directory > $1.directory }) where !state.map.isEmpty {
      guard let map = try? state.ringMap() else { continue }
      guard var best = out else {
        out = state
        revision = map.revision
        continue
      }
      if map.revision > revision {
        best.map = state.map
        best.annex = state.annex
        best.host = state.host
        revision = map.revision
      }
      best.directory = max(best.directory, state.directory)
      if state.etcd?.isNewer(than: best.etcd) == true { best.etcd = state.etcd }
      if best.founding == 0 { best.founding = state.founding }
      for relay in state.relays { best.take(relay) }
      out = best
    }
    return out
  }

  private mutating func take(_ relay: ClusterRelay) {
    guard let at = relays.firstIndex(where: { $0.nodeID == relay.nodeID }) else {
      relays.append(relay)
      return
    }
    let losses = max(relays[at].losses, relay.losses)
    if relay.incarnation > relays[at].incarnation { relays[at] = relay }
    relays[at].losses = losses
  }
}

extension RingKeeper.Draft {
  /// Takes the map and nodes that other nodes have, where they are newer than those here; all of it
  /// when the clusters are two.
  mutating func take(_ state: ClusterState) throws(Fault) {
    let map: RingMap
    do throws(RingCodecError) {
      map = try state.ringMap()
    } catch {
      throw Fault(.damaged, "a map that cannot be read (\(error))")
    }
    let isOther = founding != 0 && state.founding != 0 && founding != state.founding
    if isOther {
      ledger = RingLedger(current: map.raised(above: ledger.current.revision))
      intent = RingIntent()
      relays = [:]
    } else {
      ledger.receive(map)
    }
    if state.founding != 0 { founding = state.founding }
    // Others take a list of nodes only when its number is larger than theirs.
    base = max(base, state.directory)
    for relay in state.relays {
      let id = NodeID(relay.nodeID)
      let losses = max(relay.losses, relays[id]?.losses ?? 0)
      if relay.incarnation >= relays[id]?.incarnation ?? 0 { relays[id] = relay }
      relays[id]?.losses = losses
    }
  }
}
