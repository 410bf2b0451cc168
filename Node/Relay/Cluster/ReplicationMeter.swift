import AdminMessages
import Base
import Ring

/// Measures an owner's replication for `posthouse check`. Belongs to the copies' loop.
struct ReplicationMeter {
  private var quorums = QuorumWatch()
  private var progress: [NodeID: CopyProgress] = [:]

  /// Takes a sample; called at each tick.
  mutating func measure(_ copies: SlotCopies) -> AdminReplicationReport {
    let (now, map) = (copies.now, copies.node.cluster?.map.value)
    let followers = copies.followers.filter { $0.sender.wantedCount > 0 }
    progress = progress.filter { id, _ in followers.contains { $0.id == id } }
    var report = AdminReplicationReport()
    report.followers = followers.map {
      measure($0, named: map?.node($0.id)?.name ?? $0.id.description, at: now)
    }
    let isLagging = report.followers.contains { $0.stalled || $0.inSync < $0.wanted }
    if isLagging, copies.needsQuorum {
      for slot in copies.followerCounts.keys {
        let following = copies.listeners[Int(slot)]
        quorums.observe(
          slot, votes: following.map { $0.vote(on: slot) },
          stalled: following.indices.filter { following[$0].isStalled(at: now) }, at: now)
      }
    }
    let counts = quorums.finishSample()
    report.slotsWithoutQuorum = UInt32(counts.blocked)
    report.slotsAlone = UInt32(counts.alone)
    return report
  }

  private mutating func measure(_ one: SlotCopies.Follower, named name: String, at now: Instant)
    -> AdminFollowerReport
  {
    let isRefusing = one.health.isBehind(at: now)
    var pace = progress[one.id] ?? CopyProgress()
    pace.observe(one.sender, isRefusing: isRefusing, at: now)
    progress[one.id] = pace
    var report = AdminFollowerReport(nodeID: one.id.description, name: name)
    report.wanted = UInt32(one.sender.wantedCount)
    report.inSync = isRefusing ? 0 : UInt32(one.sender.wholeCount)
    report.idleNs = pace.since.map { (now - $0).nanoseconds } ?? 0
    report.hasProgressed = pace.hasProgressed
    report.stalled = one.isStalled(at: now)
    report.trouble = one.trouble
    report.newer = UInt32(one.sender.newerCount)
    report.tooOld = one.isOld
    return report
  }
}

extension SlotCopies.Follower {
  fileprivate func isStalled(at now: Instant) -> Bool {
    health.isStalled(at: now, called: isCalling ? pace.lastCall : nil)
  }
}
