import AdminMessages
import NodeCore
import Replication

/// Measures an owner's replication for `posthouse check` and for metrics. Belongs to the leader's loop.
struct ReplicationMeter {
  private var quorums = QuorumWatch()
  private var progress: [NodeID: ReplicaProgress] = [:]

  /// Takes a sample; called at each tick.
  mutating func measure(
    _ leader: ReplicaLeader, needsQuorum: Bool, names map: RingMap, at now: Instant
  )
    -> AdminReplicationReport
  {
    let followers = leader.followers.filter { $0.sender.wantedCount > 0 }
    progress = progress.filter { id, _ in followers.contains { $0.id == id } }
    var report = AdminReplicationReport()
    report.followers = followers.map {
      measure($0, named: map.node($0.id)?.name ?? $0.id.description, at: now)
    }
    let isLagging = report.followers.contains { $0.stalled || $0.inSync < $0.wanted }
    if isLagging, needsQuorum {
      for slot in leader.plan.followerCounts.keys {
        let following = leader.followers(of: slot)
        quorums.observe(
          slot, votes: following.map { $0.vote(on: slot) },
          stalled: following.indices.filter { following[$0].isStalled(at: now) }, at: now)
      }
    }
    let counts = quorums.finishSample()
    report.slotsWithoutQuorum = UInt32(counts.blocked)
    report.slotsAlone = UInt32(counts.alone)
    report.slotsHeld = UInt32(leader.plan.held.count)
    report.placementDigest = leader.plan.placementDigest
    return report
  }

  private mutating func measure(_ one: FollowerLink, named name: String, at now: Instant)
    -> AdminFollowerReport
  {
    let isRefusing = one.health.isBehind(at: now)
    var pace = progress[one.id] ?? ReplicaProgress()
    pace.observe(one.sender, isRefusing: isRefusing, at: now)
    progress[one.id] = pace
    var report = AdminFollowerReport(nodeID: one.id.description, name: name)
    report.wanted = UInt32(one.sender.wantedCount)
    report.inSync = isRefusing ? 0 : UInt32(one.sender.inSyncCount)
    report.idleNs = pace.since.map { (now - $0).nanoseconds } ?? 0
    report.hasProgressed = pace.hasProgressed
    report.stalled = one.isStalled(at: now)
    report.trouble = one.health.problem
    report.newer = UInt32(one.sender.newerCount)
    report.tooOld = one.isOld
    report.limitedBytesPerSecond = UInt64(one.slowRate(at: now) ?? 0)
    return report
  }

  static func facts(of leader: ReplicaLeader, bytesSent: Int, at now: Instant) -> ReplicationFacts {
    var facts = ReplicationFacts(bytesSent: bytesSent, slotsWaiting: leader.waitingSlotCount)
    facts.held = leader.plan.held
    for one in leader.followers {
      facts.overflows += one.sender.overflows
      if one.sender.wantedCount == 0 { continue }
      let isBehind = one.health.isBehind(at: now)
      facts.followers[one.id] = ReplicationFacts.Follower(
        wanted: one.sender.wantedCount, inSync: isBehind ? 0 : one.sender.inSyncCount,
        waitingBytes: one.sender.waitingBytes, isUnreachable: one.isUnreachable(at: now))
      for slot in one.sender.wantedSlots {
        facts.isReplicated[slot] =
          facts.isReplicated[slot] != false && !isBehind && one.sender.isInSync(slot)
      }
    }
    return facts
  }
}
