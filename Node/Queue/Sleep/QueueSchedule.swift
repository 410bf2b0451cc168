public import Base

/// Decides which queues of one loop get a tick (docs/internals/queues.md). The host numbers its queues.
///
/// A heartbeat takes constant time. A tick takes time in proportion to the sessions and the queues that are awake. The
/// tables have entries only for loaded queues and attached workers. While all queues sleep, the loop has no tick until a
/// timer is due or a session's silence nears its limit.
public struct QueueSchedule {
  private final class Session {
    let heartbeat: SessionHeartbeat
    var clients: Int = 0
    /// No set is empty.
    var sleepers: [QueueSleep.Alarm: Set<Int>] = [:]

    init(_ id: UInt64) { heartbeat = SessionHeartbeat(session: id) }
  }

  /// Milliseconds by which the wall clock may step unnoticed: half of what `ClockSteps` tolerates.
  private static let clockTolerance: Int64 = 500

  private var awake: Set<Int> = []
  /// `tick`: of the queue's timer.
  private var asleep: [Int: (sleep: QueueSleep, tick: Int64?)] = [:]
  private var timers: TickTimers<Int>
  private var sessions: [UInt64: Session] = [:]
  private var byClient: [UInt64: Session] = [:]
  private var clockOffset: Int64
  private var tickedAt: Instant
  /// The end of the pause that `nextTick` has allowed.
  private var restsUntil: Instant = .zero

  public init(at now: Now) {
    timers = TickTimers(at: now.monotonic)
    clockOffset = now.clockOffset
    tickedAt = now.monotonic
  }

  // MARK: sessions

  /// Takes a worker's stream. `session` 0: the stream has no heartbeats.
  public mutating func attach(_ client: UInt64, session id: UInt64) {
    guard id != 0 else { return }
    let session: Session = sessions[id] ?? Session(id)
    session.clients += 1
    sessions[id] = session
    byClient[client] = session
  }

  public mutating func detach(_ client: UInt64) {
    guard let session = byClient.removeValue(forKey: client) else { return }
    session.clients -= 1
    if session.clients == 0 { sessions[session.heartbeat.session] = nil }
  }

  /// For `QueueEngine.attach`.
  public func heartbeat(of client: UInt64) -> SessionHeartbeat? { byClient[client]?.heartbeat }

  /// Returns whether a queue waits for this heartbeat, and needs a tick.
  @discardableResult
  public func receiveHeartbeat(session id: UInt64, stamp: UInt64, at now: Instant) -> Bool {
    guard let session = sessions[id] else { return false }
    session.heartbeat.receive(stamp: stamp, at: now)
    return session.sleepers[.nextHeartbeat] != nil
  }

  // MARK: queues

  public func isAsleep(_ queue: Int) -> Bool { asleep[queue] != nil }

  /// Gives ticks to a queue that is new, or has had an input.
  public mutating func wake(_ queue: Int) {
    if awake.insert(queue).inserted { endSleep(of: queue) }
  }

  private mutating func wakeAll() { for queue in Array(asleep.keys) { wake(queue) } }

  public mutating func remove(_ queue: Int) {
    awake.remove(queue)
    endSleep(of: queue)
  }

  public mutating func put(_ queue: Int, to sleep: QueueSleep) {
    remove(queue)
    let tick: Int64? = sleep.until.map(timers.tick(after:))
    timers.move(queue, from: nil, to: tick)
    asleep[queue] = (sleep, tick)
    for (id, alarm) in sleep.alarms { sessions[id]?.sleepers[alarm, default: []].insert(queue) }
  }

  private mutating func endSleep(of queue: Int) {
    guard let (sleep, tick) = asleep.removeValue(forKey: queue) else { return }
    timers.move(queue, from: tick, to: nil)
    for (id, alarm) in sleep.alarms {
      guard let session = sessions[id] else { continue }
      session.sleepers[alarm]?.remove(queue)
      if session.sleepers[alarm]?.isEmpty == true { session.sleepers[alarm] = nil }
    }
  }

  /// Called at `nextTick`, and within a tick's time of `wake`. Returns the queues that are awake, in order.
  public mutating func tick(at now: Now) -> [Int] {
    if abs(now.clockOffset - clockOffset) > Self.clockTolerance {
      clockOffset = now.clockOffset
      wakeAll()
    }
    var due: [Int] = timers.takeDue(at: now.monotonic)
    for session in sessions.values {
      session.heartbeat.tick(at: now.monotonic, restedUntil: restsUntil)
      for (alarm, queues) in session.sleepers where isDue(alarm, session.heartbeat) {
        due += queues
      }
    }
    tickedAt = now.monotonic
    restsUntil = .zero
    for queue in due { wake(queue) }
    return awake.sorted()
  }

  /// Follows `tick`. Returns the time of the next one; nil: nothing is due.
  public mutating func nextTick() -> Instant? {
    let tick: Interval = .milliseconds(Limits.queueTickMilliseconds)
    guard awake.isEmpty else { return tickedAt + tick }
    var end: Instant = timers.nextCheck ?? .distantFuture
    // Ticks count the last part of a silence, so that a stall during the pause cannot complete it.
    let margin: Int64 = SessionHeartbeat.longestTick.nanoseconds + 2 * tick.nanoseconds
    for session in sessions.values {
      for case .silence(let limit) in session.sleepers.keys {
        let left: Int64 = limit.nanoseconds - session.heartbeat.silence.nanoseconds - margin
        end = min(end, tickedAt + Interval(nanoseconds: left))
      }
    }
    restsUntil = max(end, tickedAt)
    return end == .distantFuture ? nil : restsUntil + tick
  }

  private func isDue(_ alarm: QueueSleep.Alarm, _ heartbeat: SessionHeartbeat) -> Bool {
    switch alarm {
    case .silence(let limit): heartbeat.silence >= limit
    case .nextHeartbeat: heartbeat.heardAt >= tickedAt
    }
  }
}
