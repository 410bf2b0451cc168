package import AgentBase
package import Base
package import Loop

internal import class Report.Lock
internal import enum Report.Timestamp

/// An agent's part of an event loop. All agents of a process that use the same addresses share one: a loop takes a thread.
package final class AgentLoop: HostLoop, @unchecked Sendable {
  private static let running = Lock<[String: (loop: EventLoop, users: Int)]>([:])

  package let events: EventLoop
  /// The key in `running`, until the agent has left. Touched under that lock only.
  private var addresses: String?
  // These are touched on the loop only.
  private let pool: RandomPool
  private var isClosed = false
  private var timers: [UInt64: TimerID] = [:]
  private var closers: [UInt64: () -> Void] = [:]
  private var lastNumber: UInt64 = 0

  package init(sharedBy addresses: String) throws(AgentError) {
    self.addresses = addresses
    let found = AgentLoop.running.withLock { running in
      Result { () throws(SocketError) in
        if let known = running[addresses] {
          running[addresses] = (known.loop, known.users + 1)
          return known.loop
        }
        let loop = try EventLoop.start(index: running.count, name: "agent")
        running[addresses] = (loop, 1)
        return loop
      }
    }
    events = try found.mapError { AgentError(.runtime, "internal", $0.description) }.get()
    pool = RandomPool { [events] in events.now }
  }

  /// On a loop of somebody else's, which goes on.
  package init(_ loop: EventLoop) {
    events = loop
    pool = RandomPool { loop.now }
  }

  deinit { leave() }

  /// Posts the work to the loops of all open agents, and returns their number.
  package static func postToAll(_ work: @escaping @Sendable () -> Void) -> Int {
    let loops: [EventLoop] = running.withLock { $0.values.map { $0.loop } }
    for loop in loops { loop.post(work) }
    return loops.count
  }

  package var now: Now { events.now }
  package func readClock() -> Instant { Timestamp.monotonic() }
  package func random() -> UInt64 { events.isCurrent ? pool.number() : .random(in: 0 ... .max) }
  package func randomPool() -> RandomPool { pool }

  package func post(_ work: @escaping @Sendable () -> Void) {
    events.post { [self] in if !isClosed { work() } }
  }

  @discardableResult
  package func schedule(after pause: Interval, _ work: @escaping () -> Void) -> Cancellation {
    if isClosed { return Cancellation() }
    lastNumber += 1
    let number = lastNumber
    timers[number] = events.schedule(after: pause) { [self] in
      timers[number] = nil
      work()
    }
    return Cancellation { [self] in
      if let timer = timers.removeValue(forKey: number) { events.cancel(timer) }
    }
  }

  /// Runs the work when the agent closes. On the loop.
  package func onClose(_ work: @escaping () -> Void) -> Cancellation {
    lastNumber += 1
    closers[lastNumber] = work
    return Cancellation { [self, lastNumber] in closers[lastNumber] = nil }
  }

  /// Runs the agent's last work, and cancels its timers. Only the first call counts.
  package func close(_ last: @escaping @Sendable () -> Void) {
    post { [self] in
      for work in exchange(&closers, with: [:]).values { work() }
      last()
      isClosed = true
      for timer in exchange(&timers, with: [:]).values { events.cancel(timer) }
    }
    leave()
  }

  private func leave() {
    AgentLoop.running.withLock { running in
      guard let key = addresses.take(), let users = running[key]?.users else { return }
      running[key] = users > 1 ? (events, users - 1) : nil
      if users == 1 { events.stop() }
    }
  }
}
