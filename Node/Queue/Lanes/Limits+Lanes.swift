import Base

extension Limits {
  /// Milliseconds for which a lane with a stored configuration waits for its main queue before it answers.
  static let laneRefreshMilliseconds: Int64 = 1_000
  /// Milliseconds for which a caller waits at a lane without one; then: `unavailable`. Clients give up a silent stream after 5 s.
  static let laneWaitMilliseconds: Int64 = 3_000
  /// Milliseconds that the workers of other regions get to attach to a lane that has come into use.
  static let laneGatherMilliseconds: Int64 = 3_000
  /// Seconds for which a lane stays in use after its last client, so that short-lived callers find the workers attached.
  static let laneLingerSeconds: Int64 = 30
  /// Seconds without clients and calls after which a lane is deleted.
  static let laneIdleSeconds: UInt32 = 600
  /// Milliseconds after which a lane asks a caller to repeat a newer fence.
  static let laneFenceMilliseconds: Int64 = 2_000
  /// Bytes of a request that its caller keeps, and can submit elsewhere. A draining lane runs a larger one itself.
  static let laneResendableBytes: Int = 8 << 20
  /// Milliseconds that a call waits before it goes to a farther region: the round trip, within these bounds.
  static let laneSpillMilliseconds: ClosedRange<Int64> = 10...1_000
}
