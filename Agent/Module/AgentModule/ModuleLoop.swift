internal import AgentBase
internal import Base
internal import BaseCrypto
internal import CModuleHost
internal import ModuleHost

/// One agent's part of the instance's scheduler. SAFETY: one thread at a time enters the module.
final class ModuleLoop: HostLoop, @unchecked Sendable {
  private let scheduler: Scheduler
  private var timers: Set<UInt64> = []
  private var isClosed = false

  init(_ scheduler: Scheduler) { self.scheduler = scheduler }

  var now: Now { TurnClock.now }
  func readClock() -> Instant { now.monotonic }
  func random() -> UInt64 { Random.uint64() }

  func withdraw(lease: Int64) -> Bool {
    !HostProcess.current.sharesClaims || host_withdraw(Double(lease)) != 0
  }

  func post(_ work: @escaping @Sendable () -> Void) {
    scheduler.post { [self] in if !isClosed { work() } }
  }

  @discardableResult
  func schedule(after pause: Interval, _ work: @escaping () -> Void) -> Cancellation {
    if isClosed { return Cancellation() }
    let number: UInt64 = scheduler.makeNumber()
    timers.insert(number)
    scheduler.schedule(number, after: pause) { [self] in
      timers.remove(number)
      work()
    }
    return Cancellation { [self] in if timers.remove(number) != nil { scheduler.cancel(number) } }
  }

  /// Runs the agent's last work behind that which is posted, and cancels its timers. Only the first call counts.
  func close(_ last: @escaping () -> Void) {
    scheduler.post { [self] in
      if isClosed { return }
      last()
      isClosed = true
      for number in exchange(&timers, with: []) { scheduler.cancel(number) }
    }
  }
}
