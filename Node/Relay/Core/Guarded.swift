import Base
import Loop
import Report

/// A value behind a lock.
final class Guarded<Value: Sendable>: Sendable {
  let held: Lock<Value>
  init(_ value: Value) { held = Lock(value) }
  var value: Value {
    get { held.withLock { $0 } }
    set { held.withLock { $0 = newValue } }
  }
  func change(_ work: (inout Value) -> Void) { held.withLock { work(&$0) } }
}

/// Calls once when all have stepped. From any thread.
final class CountDown: Sendable {
  private let left: Guarded<Int>
  private let done: @Sendable () -> Void
  init(_ count: Int, _ done: @escaping @Sendable () -> Void) {
    left = Guarded(count)
    self.done = done
  }
  func step() {
    var isLast = false
    left.change {
      $0 -= 1
      isLast = $0 == 0
    }
    if isLast { done() }
  }
}

/// A closure that is called on the loop it was made on.
final class OnLoop<Value>: @unchecked Sendable {
  let done: (Value) -> Void
  init(_ done: @escaping (Value) -> Void) { self.done = done }
}

/// Does nothing for a while. Never on a loop.
func pauseThread(_ interval: Interval) {
  _ = Handoff<Bool>().take(timeout: interval)
}
