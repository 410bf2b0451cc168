import Base

/// All calls of one skill. Each call gets one result, which is its own, and runs at one worker at a time.
final class CallLedger {
  final class Call: @unchecked Sendable {
    let number: UInt64
    let isKeyed: Bool
    /// The time that a handler needs.
    let work: Interval
    var isRunning = false
    fileprivate(set) var isDone = false
    /// The region of the last worker that has started the call.
    fileprivate(set) var worker: Region?
    fileprivate var submissions = 0

    fileprivate init(_ number: UInt64, isKeyed: Bool, work: Interval) {
      self.number = number
      self.isKeyed = isKeyed
      self.work = work
    }

    var id: [UInt8] { bigEndianBytes(number) + bigEndianBytes(number) }
  }

  let skill: QueueName
  private unowned let world: World
  private var calls: [Call] = []

  init(_ skill: QueueName, in world: World) {
    self.skill = skill
    self.world = world
  }

  private subscript(number: UInt64) -> Call { calls[Int(number) - 1] }

  func makeCall(isKeyed: Bool, work: Interval) -> Call {
    calls.append(Call(UInt64(calls.count + 1), isKeyed: isKeyed, work: work))
    return calls[calls.count - 1]
  }

  func recordSubmission(of number: UInt64, to lane: String?) -> Call {
    let call = self[number]
    world.note("caller", "call \(number) goes to \(lane ?? "the main queue")")
    if call.isRunning { world.fail("call \(number) moves while a worker holds it") }
    call.submissions += 1
    if call.submissions == 2 { world.outcome.movedCalls += 1 }
    return call
  }

  func recordStart(of id: [UInt8], attempt: UInt32, in region: Region) -> Call {
    let call = self[UInt64(bigEndianBytes: id[..<8])]
    world.note("worker", "call \(call.number) starts in \(region), attempt \(attempt)")
    if call.isRunning { world.fail("two workers hold call \(call.number)") }
    if call.isDone { world.fail("call \(call.number) starts after its result") }
    if call.worker != nil, attempt < 2 { world.fail("call \(call.number) has two first attempts") }
    call.isRunning = true
    call.worker = region
    return call
  }

  func recordResult(_ result: [UInt8], of number: UInt64) {
    let call = self[number]
    world.note("caller", "call \(number) has its result")
    if result != call.id { world.fail("call \(number) has the result of another call") }
    if exchange(&call.isDone, with: true) { world.fail("call \(number) has two results") }
    world.outcome.calls += 1
  }

  /// Only a node with a full disk may refuse a call.
  func recordFailure(of number: UInt64, _ code: String, _ reason: String) {
    if code != "disk_full" { world.fail("call \(number) fails with \(code): \(reason)") }
    self[number].isDone = true
  }
}
