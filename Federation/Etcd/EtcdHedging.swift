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

  /// Whether a request of this age may be repeated while `open` attempts of `bytes` each are unanswered.
  ///
  /// Each repeat of a transaction enters Raft's log whole. Repeats that come faster than a link carries them delay every later
  /// change, which is then repeated too, until none ends in time. An attempt counts for half of the deadline at most, so that
  /// a request of any size gets past one silent member.
  func allowsRepeat(open: Int, bytes: Int, age: Interval) -> Bool {
    let each: Int64 = min(Int64(bytes * 1_000 / bytesPerSecond), Limits.etcdRequestMilliseconds / 2)
    return age >= .milliseconds(Int64(open) * each)
  }
}
