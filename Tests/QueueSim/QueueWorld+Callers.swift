import Base
import Calls
import ChannelMessages
import Queue
import Seeded

/// A call, and what has really happened to it.
final class SimCall {
  let number: Int
  let id: [UInt8]
  var pieces: [[UInt8]] = []
  var isKeyed = false
  var affinity: UInt64 = 0
  var isGrouped = false
  /// It crashes the worker that runs it.
  var isPoison = false
  /// Each of its attempts lasts long enough to die with a poison call beside it.
  var isSlow = false
  /// How often a handler has started, and the attempt that the last one was told.
  var starts = 0
  var attempt: UInt32 = 0
  /// The result that its first reader got.
  var result: [UInt8]?

  init(number: Int, id: [UInt8]) {
    self.number = number
    self.id = id
  }
}

/// A caller's process.
final class SimCaller {
  let tenant: String
  let share: UInt64
  var engine: CallerEngine
  var stream: SimStream?
  var hasKey = false
  /// By tag: the calls, and the pieces of their results so far.
  var open: [UInt64: (call: SimCall, result: [[UInt8]])] = [:]
  /// Calls that wait for the queue's key.
  var waiting: [UInt64] = []

  init(_ tenant: String, share: UInt64, id: UInt64) {
    self.tenant = tenant
    self.share = share
    engine = CallerEngine(QueueWorld.name, id: id, share: share)
  }
}

extension QueueWorld {
  /// A keyed call is sometimes made by two callers.
  @discardableResult
  mutating func submit(from caller: SimCaller) -> SimCall {
    outcome.calls += 1
    let call = SimCall(number: outcome.calls, id: random.bytes(16))
    calls[call.id] = call
    if random.oneIn(3) {
      call.affinity = caller.share * 4 + UInt64(random.below(4))
      call.isGrouped = call.affinity % 2 == 0
    }
    call.isKeyed = call.isGrouped || random.oneIn(2)
    call.pieces = (0..<(!call.isGrouped && random.oneIn(3) ? random.within(2...4) : 1)).map { _ in
      random.bytes(8) + [UInt8](repeating: 0, count: random.below(3_000))
    }
    add(call, to: caller)
    if call.isKeyed, !call.isGrouped, call.pieces.count == 1, isStormy, random.oneIn(3) {
      add(call, to: random.pick(callers))
    }
    return call
  }

  /// The poison call comes in one batch with slow neighbours.
  mutating func submitPoison(from caller: SimCaller) {
    for _ in 1..<SimWorker.slots { submit(from: caller).isSlow = true }
    submit(from: caller).isPoison = true
  }

  private mutating func add(_ call: SimCall, to caller: SimCaller) {
    let tag = random.next() | 1
    caller.open[tag] = (call, [])
    caller.waiting.append(tag)
  }

  /// The caller's process dies. The next one repeats the keyed calls, and forgets the others.
  mutating func restartCaller(at index: Int) {
    let old = callers[index]
    old.stream?.isBroken = true
    callers[index] = SimCaller(old.tenant, share: old.share, id: random.next() | 1)
    for call in old.open.values.map(\.call).sorted(by: { $0.number < $1.number }) where call.isKeyed
    {
      add(call, to: callers[index])
    }
  }

  mutating func advance(_ caller: SimCaller, ticks: Bool) {
    let time = now.monotonic
    if caller.stream == nil, caller.tenant == "acme" || owners.last!.engine.exists, random.oneIn(10)
    {
      caller.stream = connect(as: caller.tenant)
      caller.engine.receiveOpened()
    }
    if let responses = caller.stream?.takeResponses(at: time, &random) {
      for response in responses {
        if response.config?.keys.isEmpty == false { caller.hasKey = true }
        caller.engine.receive(response, at: time)
      }
    } else if caller.stream.take() != nil {
      caller.engine.receiveClosed()
    }
    for tag in caller.hasKey ? exchange(&caller.waiting, with: []) : [] {
      let call = caller.open[tag]!.call
      var plan = CallPlan(
        id: call.id, keyID: 7, isKeyed: call.isKeyed, deadline: time + .minutes(30))
      plan.affinity = call.affinity
      plan.isGrouped = call.isGrouped
      if random.oneIn(10) { plan.notBefore = time + .seconds(1) }
      caller.engine.begin(tag, plan, at: time)
      for (index, data) in call.pieces.enumerated() {
        caller.engine.add(data, isLast: index == call.pieces.count - 1, to: tag)
      }
    }
    if ticks {
      caller.engine.receiveTick(at: time)
      if time.nanoseconds % 1_000_000_000 == 0 { caller.engine.ping() }
    }
    for event in exchange(&caller.engine.events, with: []) { run(event, at: caller) }
    caller.engine.flush(at: time)
    for request in exchange(&caller.engine.channel.outbox, with: []) {
      caller.stream?.requests.append(request)
    }
  }

  private mutating func run(_ event: CallerEngine.Event, at caller: SimCaller) {
    switch event {
    case .stored, .accepted, .status, .cancelled: break
    case .failed(let tag, let code, let reason):
      guard let call = caller.open.removeValue(forKey: tag)?.call else {
        return violate("a call ends twice")
      }
      if code == "dead_letter", mayDie(call) { return }
      // A caller that returns after its lease cannot tell a dropped call from a lost one.
      if code == "call_lost", attempts == 1, !call.isKeyed { return }
      // A request of a dead process, still on its way, may replace its successor's incomplete one: the program calls again.
      guard code == "conflict" || code == "call_lost", call.isKeyed, call.pieces.count > 1 else {
        return violate("a harmless call has failed: \(code): \(reason)")
      }
      add(call, to: caller)
    case .piece(let tag, let piece):
      guard let (call, before) = caller.open[tag] else {
        return violate("a call has a second result")
      }
      let result = Array(before.prefix(Int(piece.index))) + [piece.data]
      caller.open[tag] = piece.last ? nil : (call, result)
      caller.engine.take(from: tag, at: now.monotonic)
      guard piece.last else { return }
      outcome.results += 1
      if result != call.pieces.map({ $0 + piece.data }) + [piece.data] {
        violate("a result is not that of one attempt")
      }
      if exchange(&call.result, with: piece.data) ?? piece.data != piece.data {
        violate("a call has two different results")
      }
    }
  }

  /// With one attempt, any fault of its worker may end a call.
  private func mayDie(_ call: SimCall) -> Bool {
    call.isPoison || attempts == 1 && audit?.holders(of: call).last?.wasAlwaysHealthy == false
  }
}
