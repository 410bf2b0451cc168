package import Base

/// The thread, the clocks and the random numbers that a host gives the core. All objects of one agent's core belong to one loop.
package protocol HostLoop: AnyObject, Sendable {
  /// Both clocks at the start of the present turn.
  var now: Now { get }
  /// Reads the clock of `now.monotonic`, from any thread.
  func readClock() -> Instant
  /// Runs the work on the loop, later and in the order of posting. Any thread may post. A closed loop drops the work.
  func post(_ work: @escaping @Sendable () -> Void)
  @discardableResult
  func schedule(after pause: Interval, _ work: @escaping () -> Void) -> Cancellation
  /// Returns an unpredictable number, for ids and jitter. Keys come from the cryptographic primitives.
  func random() -> UInt64
  /// Returns the pool for the keys and nonces of calls. A host that draws `random` from a pool gives that one.
  func randomPool() -> RandomPool
  /// Asks a host that lets its program claim leases without the core. Returns false if the program has claimed this lease, and
  /// otherwise keeps the program from doing so.
  func withdraw(lease: Int64) -> Bool
}

extension HostLoop {
  package func withdraw(lease: Int64) -> Bool { true }

  package func randomPool() -> RandomPool { RandomPool { self.now } }

  /// Runs the work at the first multiple of `grid` after `time`. The agents of a process then wake its threads together.
  package func schedule(after time: Instant, onGridOf grid: Interval, _ work: @escaping () -> Void)
    -> Cancellation
  {
    let steps: Int64 = max(time, now.monotonic).nanoseconds / grid.nanoseconds + 1
    return schedule(after: Instant(nanoseconds: steps * grid.nanoseconds) - now.monotonic, work)
  }

  /// Returns a number from 0 to 1.
  package func randomFraction() -> Double { Double(random() >> 11) / Double(UInt64(1) << 53) }
}

/// Stops a timer or an operation, whose callback then never runs. A late or repeated `cancel` does nothing.
package struct Cancellation {
  package let cancel: () -> Void

  package init(_ cancel: @escaping () -> Void = {}) { self.cancel = cancel }
}
