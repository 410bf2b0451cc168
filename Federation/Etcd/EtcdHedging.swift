internal import Base

/// Decides when an unanswered request also goes to the next member.
public struct EtcdHedging: Sendable {
  public static let lan: EtcdHedging = EtcdHedging(
    pauseMilliseconds: Limits.etcdAttemptMilliseconds, bytesPerSecond: .max)
  public static let wan: EtcdHedging = EtcdHedging(
    pauseMilliseconds: Limits.etcdWanAttemptMilliseconds,
    bytesPerSecond: Limits.etcdWanRepeatBytesPerSecond)

  private let pauseMilliseconds: Int64
  private let bytesPerSecond: Int

  func pause(afterAttempts attempts: Int, at endpoints: Int) -> Interval {
    .milliseconds(pauseMilliseconds * (attempts < endpoints + Limits.etcdQuickAttempts ? 1 : 4))
  }

  /// Whether a request of this age may be repeated while attempts of `openBytes` in all are unanswered.
  ///
  /// Each repeat of a transaction enters Raft's log whole. Repeats that come faster than a link carries them delay every later
  /// change, which is then repeated too, until none ends in time.
  func allowsRepeat(openBytes: Int, age: Interval) -> Bool {
    age >= .milliseconds(Int64(openBytes * 1_000 / bytesPerSecond))
  }
}
