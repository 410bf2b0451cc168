import Base

/// One timer for each call, with the precision of a tick. A call's timer moves several times in its life, so each call knows its
/// place here, and is never hashed.
struct CallTimers {
  /// The calls of each tick. No array is empty.
  private var calls: [Int64: [Call]] = [:]
  /// The keys of `calls`.
  private var ticks: TickTimers<Int64>

  init(at now: Instant) { ticks = TickTimers(at: now) }

  var firstDue: Instant? { ticks.firstDue }

  mutating func setTimer(of call: Call, to time: Instant?) {
    let next: Int64? = time.map(ticks.tick(after:))
    if next == call.timer?.tick { return }
    if let (tick, index) = call.timer.take() { removeCall(at: index, of: tick) }
    guard let next else { return }
    func append(to list: inout [Call]) -> Int {
      list.append(call)
      return list.count - 1
    }
    let index: Int = append(to: &calls[next, default: []])
    call.timer = (next, index)
    if index == 0 { ticks.move(next, from: nil, to: next) }
  }

  mutating func takeDue(at now: Instant) -> [Call] {
    let due: [Call] = ticks.takeDue(at: now).flatMap {
      calls.removeValue(forKey: $0)?.sorted() ?? []
    }
    for call in due { call.timer = nil }
    return due
  }

  private mutating func removeCall(at index: Int, of tick: Int64) {
    guard let place = calls.index(forKey: tick) else {
      invariantFailure("a call has a timer at tick \(tick), which has no calls")
    }
    let last: Call = calls.values[place].removeLast()
    if index < calls.values[place].count {
      calls.values[place][index] = last
      last.timer = (tick, index)
    } else if index == 0 {
      calls.remove(at: place)
      ticks.move(tick, from: tick, to: nil)
    }
  }
}
