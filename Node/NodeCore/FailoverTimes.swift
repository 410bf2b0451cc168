/// The timeouts of which a failover consists, and the lease that outlasts them.
///
/// A worker cannot renew a lease while its queue has no owner, and stops the handler when the lease ends. With the profile
/// `wan` the parts add up to a lease of 20 s, which is the default of main queues in a cluster of several named regions. Lanes,
/// clusters of one region, and workers and nodes of 0.3.0 keep 10 s, which bridges at least 7 s.
///
/// Other timers need no allowance: the new owner starts leases when its load ends, and a worker keeps a result until an owner
/// confirms it. A call's deadline and attempt timeout keep running.
package struct FailoverTimes {
  /// The rounds of an election in etcd that a lease allows for: two split votes, and the one that succeeds.
  private static let electionRounds: Int64 = 3
  /// The change of the map, the queue's load and a worker's new stream: about seven round trips of 200 ms.
  private static let newOwnerMilliseconds: Int64 = 1_500
  /// The age of a worker's last answered renewal when the owner is lost, and the wait for its first answer afterwards.
  private static let renewalMilliseconds: Int64 = 4_000

  /// A member of etcd campaigns after one to two such times without a leader.
  package let etcdElectionMilliseconds: Int64
  /// `cluster.failover_after`; 0: no slot fails over.
  private let silenceMilliseconds: Int64

  package init(profile: NodeSettings.Profile, failoverAfter: Interval) {
    etcdElectionMilliseconds = profile == .wan ? 1_500 : 400
    silenceMilliseconds = failoverAfter.nanoseconds / 1_000_000
  }

  /// The time until the queues of a lost region work again. A poll waits an eighth of the silence for the lost voters.
  private var regionMilliseconds: Int64 {
    let election: Int64 = Self.electionRounds * 2 * etcdElectionMilliseconds
    return silenceMilliseconds * 9 / 8 + election + Self.newOwnerMilliseconds
  }

  /// Returns the lease, in whole seconds, that outlasts a region's failover; 0: a cluster of these nodes has no such failover.
  package func leaseMilliseconds(among nodes: [RingNode]) -> UInt32 {
    let regions: Set<String> = Set(nodes.map(\.region)).subtracting([""])
    guard regions.count > 1, silenceMilliseconds > 0 else { return 0 }
    // A worker uses 95 % of its lease.
    let needed: Int64 = (regionMilliseconds + Self.renewalMilliseconds) * 20 / 19
    return UInt32(min(UInt64(needed / 1_000 * 1_000), Limits.queueLeaseMilliseconds.upperBound))
  }
}

extension NodeSettings.Cluster {
  package var failoverTimes: FailoverTimes {
    FailoverTimes(profile: profile, failoverAfter: failoverAfter)
  }
}
