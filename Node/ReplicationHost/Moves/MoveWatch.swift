import ControlPlane
import NodeCore
import Ownership

/// Finds the moves that have stalled, for the line `slots` of `posthouse check`. On the cluster's loop.
struct MoveWatch {
  /// Moves without progress for this time have stalled. Tests have it shorter.
  var timeout: Interval = .seconds(60)

  /// Reports the targets to which no move has advanced. Moves to one target share a rate, so the progress of one excuses the
  /// others.
  func report(_ sources: [UInt16: SlotLeaving], of cluster: ClusterHost, at now: Instant) {
    let down: Set<NodeID> = Set(cluster.standing.value.absentMembers)
    var advancedAt: [NodeID: Instant] = [:]
    for leaving in sources.values {
      let target: NodeID = leaving.id.target
      // The line `members` reports a target that is down, and `copies` a replica that does not catch up.
      let awaitsReplica: Bool = leaving.isPromotion && leaving.machine.phase == .offering
      let isExcused: Bool = awaitsReplica || down.contains(target)
      if isExcused || leaving.machine.copied > leaving.mostCopied { leaving.advancedAt = now }
      leaving.mostCopied = max(leaving.mostCopied, leaving.machine.copied)
      advancedAt[target] = max(advancedAt[target] ?? leaving.advancedAt, leaving.advancedAt)
    }
    let stalled: [NodeID] = advancedAt.filter { now - $0.value >= timeout }.keys.sorted()
    if stalled.isEmpty { return cluster.node.problems.end("slots") }
    let map: RingMap = cluster.map.value
    let names: String = stalled.map { map.node($0)?.name ?? $0.description }.joined(separator: ", ")
    cluster.node.problems.say(
      "slots", "the move of slots to \(names) has stalled",
      cure: "see the other lines, and the logs of \(cluster.name) and \(names)")
  }
}
