import Base
import Calls

/// A worker's process. Its handler echoes each piece of the request, and then names its lease.
final class SimWorker {
  struct Job {
    let call: SimCall
    var pieces: [[UInt8]] = []
    var hasAll = false
    var answered = 0
    var nextAt: Instant
  }

  enum Condition: Equatable {
    case healthy
    /// The whole process stands still.
    case frozen
    /// The program stands still, and the library goes on.
    case hung
    case draining
    /// The process has ended: by a crash, or after draining.
    case crashed, stopped
  }

  static let lease = Interval.seconds(2)
  static let slots = 3
  let id: UInt64
  /// Its terms in the episode of deployments; nil in the others, where it is restarted when it ends.
  var release: SimRelease?
  var engine: WorkerEngine
  var stream: SimStream?
  /// The handlers that run, by lease.
  var jobs: [UInt64: Job] = [:]
  /// The handlers that have lost their leases, and when they end.
  var lingering: [UInt64: Instant] = [:]
  /// The events that the program has not taken.
  var untaken: [WorkerEngine.Event] = []
  private(set) var condition = Condition.healthy
  /// The start and the end of the condition.
  private(set) var since = Instant.zero
  private(set) var until = Instant.distantFuture
  private(set) var wasAlwaysHealthy = true
  /// It has been frozen or has crashed, so nobody can know which of its calls have begun.
  private(set) var hasVanished = false

  init(id: UInt64) {
    self.id = id
    let milliseconds = UInt64(Self.lease.wholeSeconds) * 1_000
    engine = WorkerEngine(
      QueueWorld.name, id: id, leaseMilliseconds: milliseconds, slots: Self.slots)
  }

  var hasEnded: Bool { condition == .crashed || condition == .stopped }

  func become(_ next: Condition, for milliseconds: Int = 0, at now: Instant) {
    condition = next
    since = now
    until = next == .healthy ? .distantFuture : now + .milliseconds(Int64(milliseconds))
    wasAlwaysHealthy = false
    if next == .frozen || next == .crashed { hasVanished = true }
    if next == .draining { engine.drain(at: now) }
    guard hasEnded else { return }
    stream?.isBroken = true
    jobs = [:]
  }
}
