import Base

/// Timers with the precision of a tick, at most one for each element. Every operation takes constant time, amortised.
struct TickTimers<Element: Hashable & Comparable> {
  private static var tickNanoseconds: Int64 { Limits.queueTickMilliseconds * 1_000_000 }
  /// The most ticks that `nextCheck` looks at.
  private static var searchedTicks: Int64 { 600 }

  /// All keys are above `lastTick`. No set is empty.
  private var timers: [Int64: Set<Element>] = [:]
  private var lastTick: Int64

  init(at now: Instant) { lastTick = now.nanoseconds / Self.tickNanoseconds }

  /// A time whose timer would fire with the first one, or earlier if there are very many; nil: there is no timer.
  var nextCheck: Instant? {
    let horizon: Int64 = lastTick + Self.searchedTicks
    let first: Int64? =
      timers.count <= Self.searchedTicks
      ? timers.keys.min() : (lastTick..<horizon).first { timers[$0] != nil } ?? horizon
    return first.map { Instant(nanoseconds: ($0 - 1) * Self.tickNanoseconds) }
  }

  /// The same without that bound. The search takes time in proportion to the ticks that have timers.
  var firstDue: Instant? {
    timers.keys.min().map { Instant(nanoseconds: ($0 - 1) * Self.tickNanoseconds) }
  }

  /// The tick at which a timer for this time fires.
  func tick(after time: Instant) -> Int64 {
    max(time.nanoseconds / Self.tickNanoseconds, lastTick) + 1
  }

  /// nil stands for no timer.
  mutating func move(_ element: Element, from old: Int64?, to new: Int64?) {
    if old == new { return }
    if let old, let index = timers.index(forKey: old) {
      timers.values[index].remove(element)
      if timers.values[index].isEmpty { timers.remove(at: index) }
    }
    if let new { timers[new, default: []].insert(element) }
  }

  mutating func takeDue(at now: Instant) -> [Element] {
    let present: Int64 = now.nanoseconds / Self.tickNanoseconds
    var due: [Element] = []
    // After a long sleep, there are fewer timers than ticks to look at.
    if present - lastTick > timers.count {
      for tick in timers.keys.filter({ $0 <= present }).sorted() {
        due += timers.removeValue(forKey: tick)?.sorted() ?? []
      }
      lastTick = present
    }
    while lastTick < present {
      lastTick += 1
      due += timers.removeValue(forKey: lastTick)?.sorted() ?? []
    }
    return due
  }
}
