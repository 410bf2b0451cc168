public import Base

/// Judges a follower by its answers: whether its replicas keep up, and whether slots may be handed to it.
public struct FollowerHealth: Sendable {
  /// The reason why the follower takes no requests; empty while it takes them.
  public private(set) var problem = ""
  private var failingSince = Instant.zero
  /// The time of the first answer after an absence.
  private var backSince: Instant?
  /// By its last answer the follower is stopping, or its disk is full.
  public var declinesSlots = false

  /// A silence that may be the follower's absence.
  private static let absence = Interval.milliseconds(Limits.failoverLeastMilliseconds)
  /// Longer than a follower takes to restart or to finish a slow write.
  private static let stall = Interval.seconds(2)

  public init() {}

  public mutating func noteProblem(_ text: String, at now: Instant) {
    if problem.isEmpty { failingSince = now }
    problem = text
  }

  public mutating func noteAnswer(toCallAt called: Instant, at now: Instant) {
    if now - (problem.isEmpty ? called : failingSince) > Self.absence { backSince = now }
    problem = ""
  }

  /// Whether slots may be handed to the follower: a node that comes and goes would cost them a failover each time.
  public func isSteady(at now: Instant) -> Bool {
    problem.isEmpty && !declinesSlots
      && backSince.map { now - $0 >= .milliseconds(Limits.followerSteadyMilliseconds) } ?? true
  }

  /// Whether the follower has left the call that began at `called` unanswered for as long as an owner may be silent.
  public static func isSilent(at now: Instant, called: Instant?) -> Bool {
    called.map { now - $0 > absence } ?? false
  }

  /// Whether the follower does not answer, has only just come back, or declines slots. A follower that refuses replicas answers,
  /// and no request waits for it. `called`: the start of the call under way.
  public func isUnreachable(at now: Instant, called: Instant?, hasRequest: Bool) -> Bool {
    if Self.isSilent(at: now, called: called) { return true }
    return !isSteady(at: now) && (hasRequest || problem.isEmpty)
  }

  /// Whether the follower has taken no request for so long that its replicas count as behind.
  public func isBehind(at now: Instant) -> Bool {
    !problem.isEmpty && now - failingSince > Self.stall
  }

  /// Whether the follower has refused requests, or left a call unanswered, for so long that it counts for no quorum. `called`:
  /// the start of the call under way.
  public func isStalled(at now: Instant, called: Instant?) -> Bool {
    isBehind(at: now) || called.map { now - $0 > Self.stall } ?? false
  }
}
