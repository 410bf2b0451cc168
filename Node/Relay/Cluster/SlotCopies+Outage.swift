import Base
import Ring

extension SlotCopies {
  /// Tells `posthouse check` of the slots that cannot acknowledge a write. Called at each tick.
  func reportSlotsWithoutQuorum() {
    let check = "slots"
    let stalled = followers.filter { one in
      one.sender.wantedCount > 0
        && one.health.isStalled(at: now, called: one.isCalling ? one.pace.lastCall : nil)
    }
    var count = 0
    if !stalled.isEmpty, needsQuorum {
      count = followerCounts.keys.count { slot in
        let votes = listeners[Int(slot)].map { one -> CopyVote in
          if one.vote(on: slot) == .exempt { return .exempt }
          return stalled.contains { $0 === one } ? .missing : .has(0)
        }
        return CopyVote.majority(of: votes) == nil
      }
    }
    guard count > 0, let map = node.cluster?.map.value else { return node.troubles.end(check) }
    let names = stalled.map { map.node($0.id)?.name ?? $0.id.description }.sorted()
    node.troubles.say(
      check,
      "\(count) slots have no quorum and acknowledge nothing (no replication to \(names.joined(separator: ", ")))",
      cure: "start these followers; if they run, see the other lines and their logs")
  }
}
