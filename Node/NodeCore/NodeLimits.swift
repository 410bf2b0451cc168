/// Bounds of the host itself.
package enum NodeLimits {
  /// Channel names remembered per loop; beyond, the memory is emptied and fills again.
  package static let channelRefs = 100_000
  /// Keys whose stream opens are counted per loop; beyond, full budgets are forgotten.
  package static let streamBuckets = 100_000
  /// Milliseconds that open calls get to end before the node ends them.
  package static let callGraceMilliseconds: Int64 = 300
  /// Milliseconds that a node which stops waits for etcd to take another leader; then etcd elects one.
  package static let resignMilliseconds: Int64 = 300
  /// Milliseconds that ended streams and idle connections get to go when another node takes over; beyond,
  /// they are cut.
  package static let partingMilliseconds: Int64 = 500
  /// Milliseconds in which the streams of SLIM apps can end after an exchange; beyond, they end at any moment.
  package static let pauseMilliseconds: Int64 = 500
  /// How long a node that drains looks for one in line that takes its directory.
  package static let lineMilliseconds: Int64 = 150
  /// How long it waits for one that has the sockets or the directory to serve; beyond, it ends all the same.
  package static let successorMilliseconds: Int64 = 10_000
  /// The time that the running node has to answer a successor; beyond, the takeover fails.
  package static let hotRestartAnswerTimeout = Interval.seconds(5)
  /// The pause between two polls of a node that waits to bootstrap a cluster.
  package static let bootstrapPollPause = Interval.milliseconds(300)
  /// How long a node waits for the addresses of its seeds; beyond, it uses the last ones.
  package static let seedLookupWait = Interval.seconds(1)
  /// Rounds in a row, a second apart, that must find a node caught up: an owner's figures may be from before its restart.
  package static let startupRounds = 2
  /// The same while another node does not answer, which may be starting too.
  package static let startupSilentRounds = 10
  /// The least time between two looks at the certificates' files, and the time until a failed reload is repeated.
  package static let certificateLookPause = Interval.milliseconds(900)
  package static let certificateRetryPause = Interval.minutes(1)
  /// Lines that tell of refused callers in a period; beyond, they are only counted.
  static let refusalLines = 20
  static let refusalPeriod = Interval.seconds(10)
  /// How long `posthouse check` warns after a connection was refused at the limit on open files.
  package static let fileLimitWarningInterval = Interval.minutes(5)
  /// Pause after each message of a stream whose tenant is over quota.
  package static let overQuotaPauseMilliseconds: Int64 = 250
  /// Bytes that a loop publishes before quotas are checked ahead of the next second, and the least time between such checks.
  package static let quotaCheckBytes = 8 << 20
  package static let quotaCheckPause = Interval.milliseconds(50)
  /// Deleted records of so many bytes give back their space within this time, also on a quiet node.
  package static let reclaimBytes: Int = 1 << 20
  package static let reclaimPeriod: Interval = .seconds(3)
  /// Tenants near a limit that a node's report names; the metrics count all.
  package static let reportedLimitUses = 20
  /// Milliseconds until a channel that nobody took is asked for again: doubled each time, from the first bound to the second.
  package static let farRetryMilliseconds: ClosedRange<Int64> = 4...100
  /// Requests for the replay of SLIM groups that a loop keeps for repetition, and as many that came too early. No more are kept.
  package static let replayRequests = 65_536
  /// How long such a request is kept: as long as publishes wait for an owner.
  package static let replayRequestLife = Interval.seconds(Int64(Limits.publishHoldSeconds))
  /// How long a node keeps such a request for a group that it does not own. A later replay would only double messages.
  package static let earlyRequestLife = Interval.seconds(2)
  /// The time between two looks for requests to repeat.
  package static let replayRequestPause = Interval.milliseconds(250)
}
