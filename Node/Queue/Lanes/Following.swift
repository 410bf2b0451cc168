public import Base
import CallRules
public import ChannelMessages

/// Whether a lane needs a stream to its main queue.
public enum FollowState: Sendable, Equatable {
  case none
  /// `hasCallers`: the workers of all regions should attach to the lane.
  case following(hasCallers: Bool)

  /// The OPEN of that stream, or the RENEW that tells of a change; nil: there is no stream.
  public func request(_ kind: QueueRequestKind, of lane: QueueName) -> QueueRequest? {
    guard case .following(let hasCallers) = self, let region = lane.lane else { return nil }
    guard kind == .open else { return QueueRequest(kind: kind, hasCallers: hasCallers) }
    return QueueRequest(
      kind: .open, queue: lane.main.description, revision: Limits.queueRevision, follower: region,
      hasCallers: hasCallers)
  }
}

/// What a lane asks of its main queue, and what it has heard from there apart from the configuration.
struct Following {
  private(set) var state = FollowState.none
  /// Clients get no configuration yet, as the stored one is missing or may be outdated.
  private(set) var isWaiting = true
  /// Calls must use the main queue.
  private(set) var isClosed = false
  private var mainWorkers: UInt32 = 0
  /// Each lies in the distant future for as long as the lane has such clients.
  private var followsUntil = Instant.zero
  private var hasCallersUntil = Instant.zero
  /// The end of the wait for the main queue, and of that for the workers of other regions.
  private var refreshedAt = Instant.distantFuture
  private var gatheredAt = Instant.zero

  mutating func noteArrival(isCaller: Bool, at now: Instant) {
    noteUse(hasClients: true, hasCallers: isCaller || hasCallersUntil == .distantFuture, at: now)
  }

  mutating func noteUse(hasClients: Bool, hasCallers: Bool, at now: Instant) {
    // A client that is missing for the first time was there a tick ago.
    let end = now + .milliseconds(Limits.laneLingerSeconds * 1_000 - Limits.queueTickMilliseconds)
    followsUntil = hasClients || hasCallers ? .distantFuture : min(followsUntil, end)
    guard now < followsUntil else { return self = Following() }
    if state == .none { refreshedAt = now + .milliseconds(Limits.laneRefreshMilliseconds) }
    if hasCallers, hasCallersUntil <= now {
      gatheredAt = now + .milliseconds(Limits.laneGatherMilliseconds)
    }
    hasCallersUntil = hasCallers ? .distantFuture : min(hasCallersUntil, end)
    state = .following(hasCallers: now < hasCallersUntil)
  }

  /// When a tick has work although the lane's clients stay the same.
  func nextChange(after now: Instant) -> Instant? {
    [followsUntil, hasCallersUntil, refreshedAt].filter { $0 > now }.min()
  }

  /// `isOrphaned`: the lane has stored calls, and the main queue no longer exists.
  mutating func receive(_ config: QueueResponse, isOrphaned: Bool) {
    isWaiting = false
    isClosed = config.lanesClosed || !QueueFeatures(of: config).hasLanes || isOrphaned
    mainWorkers = config.workers
  }

  /// Ends an overdue wait for the main queue. Returns whether there was one.
  mutating func giveUpWaiting(at now: Instant) -> Bool {
    now >= refreshedAt && exchange(&isWaiting, with: false)
  }

  /// The workers that have had no time to attach yet, or have attached.
  func expectedWorkers(at now: Instant) -> UInt32 { now < gatheredAt ? mainWorkers : 0 }
}
