import Base

/// What has happened to the calls of a `LaneWorld`, as their programs see it.
final class LaneAudit {
  final class Call {
    let tag: UInt64
    let isKeyed: Bool
    /// How long its first two handlers take during faults. Any other takes 2 s at most.
    let duration: Interval
    /// The regions of the workers that have started it.
    fileprivate(set) var starts: [String] = []
    fileprivate(set) var hasEnded = false
    fileprivate var isHeld = false

    fileprivate init(tag: UInt64, isKeyed: Bool, duration: Interval) {
      self.tag = tag
      self.isKeyed = isKeyed
      self.duration = duration
    }

    /// Also its request, and its result.
    var id: [UInt8] { bigEndianBytes(tag) + bigEndianBytes(tag) }
  }

  var outcome = QueueWorld.Outcome()
  /// The skill's limit.
  let attempts: UInt32
  private(set) var openCalls = 0
  private var calls: [Call] = []

  init(attempts: UInt32) { self.attempts = attempts }

  subscript(tag: UInt64) -> Call { calls[Int(tag) - 1] }

  func violate(_ text: String) { outcome.violation = outcome.violation ?? text }

  func makeCall(isKeyed: Bool, duration: Interval) -> Call {
    let call = Call(tag: UInt64(calls.count + 1), isKeyed: isKeyed, duration: duration)
    calls.append(call)
    openCalls += 1
    outcome.calls += 1
    return call
  }

  func noteStart(of call: Call, attempt: UInt32, in region: String) {
    if exchange(&call.isHeld, with: true) { violate("two workers hold call \(call.tag)") }
    if !call.starts.isEmpty, attempts == 1 {
      violate("call \(call.tag) has one attempt, and starts twice")
    }
    if !call.starts.isEmpty, attempt == 1 { violate("call \(call.tag) starts again as attempt 1") }
    call.starts.append(region)
    outcome.attempts += 1
  }

  func noteStop(of call: Call) { call.isHeld = false }

  func noteResult(_ data: [UInt8], of call: Call) {
    if data != call.id { violate("call \(call.tag) has another call's result") }
    outcome.results += 1
    end(call)
  }

  /// A main queue cancels the calls of a caller that is cut off from it.
  func noteFailure(_ code: String, _ reason: String, of call: Call, wasCutOff: Bool) {
    let isExpected =
      attempts == 1 && ["call_lost", "dead_letter"].contains(code)
      || code == "cancelled" && wasCutOff && !call.isKeyed
    if !isExpected { violate("call \(call.tag) fails with \(code): \(reason)") }
    end(call)
  }

  private func end(_ call: Call) {
    if exchange(&call.hasEnded, with: true) { violate("call \(call.tag) has two outcomes") }
    openCalls -= 1
  }
}
