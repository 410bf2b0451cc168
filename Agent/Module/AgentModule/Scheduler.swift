internal import Base
internal import ModuleHost

/// The posted work and the timers of all agents of an instance.
final class Scheduler {
  /// The clock is read once for each turn. So a turn ends after this many callbacks, and the next one reads the clock again.
  private static let workOfTurn: Int = 10_000
  /// The cancelled timers that may stay in the heap, beyond one for each live timer.
  private static let spareEntries: Int = 4_096

  private var posted = Fifo<() -> Void>()
  /// By number. Each has an entry in `heap`.
  private var timers: [UInt64: () -> Void] = [:]
  private var heap = DueHeap<UInt64>()
  private var entries: Int = 0
  private var lastNumber: UInt64 = 0

  func post(_ work: @escaping () -> Void) { posted.append(work) }

  func makeNumber() -> UInt64 {
    lastNumber += 1
    return lastNumber
  }

  func schedule(_ number: UInt64, after pause: Interval, _ work: @escaping () -> Void) {
    if entries > 2 * timers.count + Self.spareEntries { dropCancelledEntries() }
    timers[number] = work
    heap.set(TurnClock.now.monotonic + pause, number)
    entries += 1
  }

  func cancel(_ number: UInt64) { _ = timers.removeValue(forKey: number) }

  /// Runs the work that is due. Returns the time of the next turn, or nil if only input can bring more work.
  func run() -> Instant? {
    for _ in 0..<Self.workOfTurn {
      guard let work = posted.pop() ?? takeDueTimer() else { return heap.next }
      work()
    }
    return TurnClock.now.monotonic
  }

  /// If this returns nil, the heap is empty or begins with a live timer.
  private func takeDueTimer() -> (() -> Void)? {
    while let time = heap.next, let number = heap.first {
      if time > TurnClock.now.monotonic, timers[number] != nil { return nil }
      _ = heap.take(time)
      entries -= 1
      if let work = timers.removeValue(forKey: number) { return work }
    }
    return nil
  }

  private func dropCancelledEntries() {
    var old: DueHeap<UInt64> = exchange(&heap, with: DueHeap())
    while let time = old.next, let number = old.take(time) {
      if timers[number] != nil { heap.set(time, number) }
    }
    entries = timers.count
  }
}
