extension Limits {
  // MARK: copies of slots on other nodes
  /// Bytes of one page of a slot that is copied, but for a record that is larger by itself.
  public static let replicationPageBytes = 1 << 20
  /// Bytes of one request to a follower, but for a step that is larger by itself. The next slot is read when less waits.
  public static let replicationRequestBytes = 2 << 20
  /// Bytes that wait for one follower. More: it lags too far, and gets each slot anew from where it is.
  public static let replicationWaitingBytes = 64 << 20
  /// Bytes written here that the copies' loop has not looked at. More: every follower is treated as one that lags too far.
  public static let replicationFeedBytes = 64 << 20
  /// Bytes per second that copies of slots are brought up with, for all followers of a node together: messages go first.
  public static let catchUpBytesPerSecond = 64 << 20
  /// Milliseconds until the answer to a request; then it is sent again.
  public static let replicationCallMilliseconds: Int64 = 10_000
  /// Milliseconds until a request that failed is sent again.
  public static let replicationRetryMilliseconds: Int64 = 250
  /// Milliseconds until a claim that the follower put off is repeated: doubled each time, from the first bound to the second.
  public static let replicationClaimMilliseconds: ClosedRange<Int64> = 10...1_000
  /// Milliseconds without a request after which a follower gets an empty one, which shows that the owner lives and whether the
  /// follower has restarted.
  public static let replicationProbeMilliseconds: Int64 = 250
  /// Milliseconds between two requests to a follower that no majority waits for.
  public static let spareReplicaMilliseconds: Int64 = 10
  /// Slow answers tell of busy machines: a spare follower then rests for so many answer times, up to so many usual pauses.
  public static let spareReplicaAnswers: Int64 = 8
  public static let spareReplicaPauses: Int64 = 4
  /// Bytes of a request up to which a follower's loop works on it by itself; larger ones go to a reader thread.
  public static let replicationInlineBytes = 256 << 10
  /// Seconds until a follower that refused a request is tried again, and one of a version without copies.
  public static let replicationRefusedSeconds: Int64 = 5
  /// Milliseconds between two looks at followers, and at writes that wait for them.
  public static let replicationTickMilliseconds: Int64 = 500
  /// Seconds for which a restored slot waits for all nodes to compare their replicas; then it is served. Less than
  /// `publishHoldSeconds`, so that the publishes which have waited succeed.
  public static let restoreCompareSeconds: Int64 = 8
  /// Seconds between two looks for copies that nobody wants here any more.
  public static let replicaSweepSeconds: Int64 = 10
  /// Milliseconds for which a follower that was away must answer before slots are handed to it.
  public static let followerSteadyMilliseconds: Int64 = 2_000

  // MARK: failover
  /// Milliseconds of an owner's silence after which its slots fail over, unless set; with profile `wan`, the second.
  public static let failoverMilliseconds: Int64 = 1_500
  public static let failoverWanMilliseconds: Int64 = 4_000
  /// The least such time that can be set: three probes.
  public static let failoverLeastMilliseconds: Int64 = 750
  /// Milliseconds between two looks for silent owners.
  public static let failoverTickMilliseconds: Int64 = 50
  /// Milliseconds until a failover that left slots behind is tried again: doubled each time, from the first bound to the second.
  public static let failoverRetryMilliseconds: ClosedRange<Int64> = 50...1_000
  /// Milliseconds that a follower leaves to the failover it has promised, before it reopens the slots for an owner that is back.
  public static let failoverPromiseMilliseconds: Int64 = 1_000
}
