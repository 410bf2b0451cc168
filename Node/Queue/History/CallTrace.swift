import Activity
import Base

/// The times and events of a call in one queue, on the monotonic clock.
///
/// Most calls are submitted, leased once and finished. Those three events are plain fields, so that they allocate nothing.
struct CallTrace {
  struct Event {
    let kind: CallEventKind
    let time: Instant
    var attempt: UInt32 = 0
    var worker: WorkerProfile?
    var detail = ""
  }

  private enum Phase {
    case waiting
    case running
    /// The lease is a former owner's, so its start is unknown.
    case resumed
    case ended
  }

  let startedAt: Instant
  /// The start of the present wait or run. It lies in the future during a delay.
  private var since: Instant
  /// The nanoseconds of the waits and runs that have ended.
  private var waited: Int64 = 0
  private var ran: Int64 = 0
  /// The holder of the latest lease.
  var worker: WorkerProfile?
  /// Empty, or all events before `lastAttempt`, beginning with the submission.
  private var earlier: [Event] = []
  /// The attempt of the lease at `since`; 0: there is none, or it is in `earlier`.
  private var lastAttempt: UInt32 = 0
  private(set) var omitted: UInt32 = 0
  private(set) var finishedAt: Instant?
  private var phase = Phase.waiting

  /// `first`: the events that stand for a plain submission.
  init(at start: Instant, readyAt: Instant, first: [Event] = []) {
    startedAt = start
    since = readyAt
    earlier = first
  }

  /// The call has had more events than the usual three.
  var isEventful: Bool { !earlier.isEmpty }

  /// All events but the end.
  var events: [Event] {
    let first = earlier.isEmpty ? [Event(kind: .submitted, time: startedAt)] : earlier
    if lastAttempt == 0 { return first }
    return first + [Event(kind: .leased, time: since, attempt: lastAttempt, worker: worker)]
  }

  /// The nanoseconds of the present wait or run.
  func elapsed(at now: Instant) -> Int64 { max((now - since).nanoseconds, 0) }

  /// The nanoseconds of all waits and runs so far.
  func times(at now: Instant) -> (waited: Int64, ran: Int64) {
    switch phase {
    case .waiting: (waited + elapsed(at: now), ran)
    case .running, .resumed: (waited, ran + elapsed(at: now))
    case .ended: (waited, ran)
    }
  }

  func totalTime(at now: Instant) -> Interval {
    let times = times(at: now)
    return Interval(nanoseconds: times.waited + times.ran)
  }

  /// The nanoseconds of the present run, if its start is known.
  func run(at now: Instant) -> Int64? { phase == .running ? elapsed(at: now) : nil }

  mutating func lease(to worker: WorkerProfile, attempt: UInt32, at now: Instant) {
    enter(.running, at: now)
    since = now
    self.worker = worker
    lastAttempt = attempt
  }

  mutating func resume(on worker: WorkerProfile?, at now: Instant) {
    phase = .resumed
    since = now
    self.worker = worker
  }

  mutating func wait(from readyAt: Instant, at now: Instant) {
    enter(.waiting, at: now)
    since = readyAt
    lastAttempt = 0
  }

  /// `now`: nil if the call has ended under a former owner.
  mutating func finish(at now: Instant?) {
    enter(.ended, at: now ?? since)
    finishedAt = now
  }

  mutating func add(_ event: Event) {
    let all = events + [event]
    earlier = [all[0]] + all.dropFirst().suffix(HistoryLimits.events - 1)
    omitted &+= UInt32(all.count - earlier.count)
    lastAttempt = 0
  }

  private mutating func enter(_ next: Phase, at now: Instant) {
    let times = times(at: now)
    waited = times.waited
    ran = times.ran
    phase = next
  }
}
