import AgentBase
import Base
import Seeded

/// The loop of one simulated process. SAFETY: a simulation has one thread.
final class SimLoop: HostLoop, @unchecked Sendable {
  private(set) var now: Now
  private(set) var isClosed = false
  private var dice: SimRandom
  private var posted = Fifo<() -> Void>()
  /// The next one is last.
  private var timers: [(due: Instant, number: Int, work: () -> Void)] = []
  private var lastTimer = 0

  init(seed: UInt64, at now: Now) {
    dice = SimRandom(seed: seed)
    self.now = now
  }

  func readClock() -> Instant { now.monotonic }
  func random() -> UInt64 { dice.next() }
  func post(_ work: @escaping @Sendable () -> Void) { if !isClosed { posted.append(work) } }

  func schedule(after pause: Interval, _ work: @escaping () -> Void) -> Cancellation {
    if isClosed { return Cancellation() }
    lastTimer += 1
    let due = now.monotonic + pause
    timers.insert((due, lastTimer, work), at: timers.firstIndex { $0.due <= due } ?? timers.count)
    return Cancellation { [self, lastTimer] in timers.removeAll { $0.number == lastTimer } }
  }

  /// Reads the sockets, and then runs all work that is due.
  func turn(at time: Now, reading read: () -> Void) {
    now = time
    read()
    var count = 0
    while let work = posted.pop() ?? takeTimer() {
      work()
      count += 1
      invariant(count < 100_000, "an agent's loop never rests")
    }
  }

  private func takeTimer() -> (() -> Void)? {
    timers.last?.due ?? .distantFuture <= now.monotonic ? timers.removeLast().work : nil
  }

  func close() {
    isClosed = true
    posted = Fifo()
    timers = []
  }
}
