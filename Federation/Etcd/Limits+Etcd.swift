public import Base

extension Limits {
  /// Voting members of an etcd that the nodes run.
  public static let etcdMembers = 3
  /// Milliseconds until a request, or a change of the ring, fails as `unavailable`. Less than `clusterCallMilliseconds`.
  public static let etcdRequestMilliseconds: Int64 = 4_000
  /// Milliseconds after which an unanswered request is also sent to the next endpoint. After `etcdQuickAttempts`, which cover
  /// an election, the pause is four times as long.
  public static let etcdAttemptMilliseconds: Int64 = 150
  static let etcdQuickAttempts = 10
  /// The same with `cluster.profile = "wan"`. A request takes two round trips of up to 200 ms: to the leader, and to its quorum.
  public static let etcdWanAttemptMilliseconds: Int64 = 600
  /// The rate at which one request is repeated with that profile. At 1 % loss and 200 ms, CUBIC carries about five times as much.
  static let etcdWanRepeatBytesPerSecond: Int = 16_000
  /// Bytes of one response; a larger one fails the request.
  static let etcdResponseBytes = 64 << 20
  /// Seconds of the coordinator's lease, which is renewed every second.
  public static let etcdLeaseSeconds = 4
  /// Revisions that compaction keeps. Most revisions hold a whole map.
  public static let etcdRetainedRevisions: UInt64 = 64
  /// Entries of Raft's log that a member keeps in memory for members that lag. A snapshot has at most as many revisions, so
  /// more entries would save no traffic.
  public static let etcdCatchUpEntries: UInt64 = 2 * etcdRetainedRevisions
  /// Entries after which a member cuts its log back to `etcdCatchUpEntries`.
  public static let etcdSnapshotEntries: Int = 32
  /// Seconds that a move waits for the new etcd's first answer.
  public static let etcdStartSeconds: Int64 = 15
  /// Exits in a row, without an answer in between, after which a member is replaced.
  public static let etcdFailedStarts = 5
  /// Connections on one socket of the tunnel; further ones are closed.
  public static let etcdTunnelConnections = 64
  /// Bytes that a tunnelled connection queues in each direction before it stops reading.
  public static let etcdTunnelBytes = 1 << 20
}
