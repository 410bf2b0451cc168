package import Base
import CallRules
package import ChannelMessages

/// The calls of one caller to one skill. It chooses each call's queue, says which streams to keep, and moves the calls of a lost
/// lane once no worker can hold them (docs/internals/regions.md). Each call ends once: with its last piece, or `failed`.
///
/// The host calls `receiveTick` ten times a second while `needsTicks`. After its inputs it answers each `nextOffer`, handles
/// `takeEvents`, calls `flush`, and carries out `effects`.
package struct CallDispatcher {
  package typealias StreamID = Int

  package enum Effect {
    /// The host keeps a stream to the queue open until `close`. It reports each attempt with `receiveOpened`.
    case open(StreamID, QueueName)
    case close(StreamID)
    case send(StreamID, [QueueRequest])
    /// `addresses` has a 0 for each worker without an address.
    case probed(Int64, exists: Bool, workers: Int, addresses: [UInt64] = [])
    case probeTimedOut(Int64)
  }

  /// Which queues can take a call.
  package enum Scope: Equatable {
    /// Any queue, and the nearest lane by preference.
    case local
    /// Any queue, and that of the call's parent by preference. `lane` nil: the main queue.
    case nested(lane: String?)
    /// Only the main queue.
    case global
    /// A question about an earlier call. It goes to the main queue, and needs no key.
    case question
  }

  /// A queue is ready for a call. The host answers with `submit`, `follow`, `inquire`, `refuseKey` or `abandon`.
  /// A call that moves is offered again. The host then submits it with the same id, and adds all its pieces again.
  package struct Offer {
    let call: RoutedCall
    let queue: CallerQueue
    package let config: QueueConfig

    package var tag: UInt64 { call.tag }
    package var stream: StreamID { queue.id }
    package var lane: String? { queue.name.lane }
  }

  /// Why calls wait although the relay answers.
  package enum Obstacle: Equatable {
    case unserved
    case unusableKey(String)
  }

  private var queues: CallerQueues
  /// By tag: all calls but those that went straight to the main queue, which its engine alone knows.
  private var calls: [UInt64: RoutedCall] = [:]
  /// The calls without a queue, in order: those to try, and older ones that have been tried. Both may name ended calls.
  private var untried = Fifo<RoutedCall>()
  private var blocked: [RoutedCall] = []
  private var probes = Probes()
  private var events: [CallerEngine.Event] = []
  private var lastNumber: UInt64 = 0

  /// `id`: random, and not 0. `share`: a hash of the agent's name.
  package init(_ skill: QueueName, id: UInt64, share: UInt64) {
    queues = CallerQueues(skill, id: id, share: share)
  }

  package var effects: [Effect] {
    get { queues.effects }
    set { queues.effects = newValue }
  }

  package var isIdle: Bool {
    calls.isEmpty && probes.isEmpty && events.isEmpty && queues.all.allSatisfy { $0.engine.isIdle }
  }

  /// After `flush`. If false, no tick is needed until the next input, and unused streams stay open until then.
  package var needsTicks: Bool { !isIdle || !blocked.isEmpty || queues.needsTicks }

  /// The caller's region is cut off, and the caller reaches the main queue through another region. Workers there cannot reach
  /// its lane, so no call waits in a lane without workers.
  package var hasBypass: Bool {
    get { queues.hasBypass }
    set { queues.hasBypass = newValue }
  }

  package var usesLanes: Bool { queues.usesLanes }

  /// What holds up the call that has waited longest for a queue.
  package var obstacle: Obstacle? { blocked.first(where: isWaiting).flatMap(queues.obstacle) }

  // MARK: the program

  /// `tag`: random, and not 0. The call fails if no queue has it at `deadline`, or after `wait`.
  package mutating func begin(
    _ tag: UInt64, _ scope: Scope, deadline: Instant, wait: Interval? = nil, at now: Instant
  ) {
    lastNumber += 1
    let call = RoutedCall(tag, number: lastNumber, scope, deadline: deadline, wait: wait, at: now)
    calls[tag] = call
    untried.append(call)
  }

  package mutating func nextOffer(at now: Instant) -> Offer? {
    while let call = untried.first {
      if isWaiting(call) {
        if now >= call.heldUntil, let queue = queues.choose(for: call, at: now),
          let config = queue.config
        {
          return Offer(call: call, queue: queue, config: config)
        }
        blocked.append(call)
      }
      untried.pop()
    }
    return nil
  }

  private func isWaiting(_ call: RoutedCall) -> Bool { call.place == .waiting }

  package mutating func submit(_ offer: Offer, _ plan: CallPlan, at now: Instant) {
    let call = offer.call
    invariant(isWaiting(call), "a call is submitted to a second queue")
    var plan = plan
    plan.earlier = call.budget
    plan.formerLane = call.formerLane
    if offer.lane == nil, call.moves == 0 {
      forget(call)
    } else {
      call.enter(offer.stream, at: now)
      offer.queue.calls[call.submission] = call
    }
    offer.queue.engine.begin(call.submission, plan, at: call.waitsSince)
  }

  /// Adds a piece to a submitted call. Returns whether the host has to keep the request, as the call may move.
  @discardableResult
  package mutating func add(_ data: [UInt8], isLast: Bool, digest: UInt64 = 0, to tag: UInt64)
    -> Bool
  {
    guard let call = calls[tag] else {
      queues.main.engine.add(data, isLast: isLast, digest: digest, to: tag)
      return false
    }
    guard let queue = queue(of: call) else { return true }
    call.notePiece(bytes: data.count, isLast: isLast)
    queue.engine.add(data, isLast: isLast, to: call.submission)
    return queue.isLane && call.isRetained
  }

  /// Whether the call has no queue at present. The host keeps its pieces until the next offer.
  package func isWaiting(_ tag: UInt64) -> Bool { calls[tag].map(isWaiting) ?? false }

  /// The tags of the calls that have no queue.
  package var waiting: [UInt64] { (blocked + untried).filter(isWaiting).map { $0.tag } }

  /// The tags of the oldest calls that wait for the skill's first worker. They cannot be sealed, so no queue has them.
  package var unsent: [UInt64] {
    guard queues.main.obstacle == .unserved else { return [] }
    return Array(waiting.prefix(CallerLimits.unsentCalls))
  }

  /// Shows the relay the ids of `unsent`, for operators. The host calls it before each tick.
  package mutating func report(unsent ids: [[UInt8]]) { queues.main.engine.report(unsent: ids) }

  /// The host cannot seal to the queue's key. The queue gets no calls until the next tick or configuration.
  package mutating func refuseKey(of offer: Offer, reason: String) {
    offer.queue.keyProblem = reason
  }

  /// See `CallerEngine.follow`.
  package mutating func follow(
    _ offer: Offer, id: [UInt8], from start: (lease: UInt64, index: UInt32) = (0, 0)
  ) {
    forget(offer.call)
    queues.main.engine.follow(
      offer.tag, id: id, from: start, wait: offer.call.wait, at: offer.call.waitsSince)
  }

  /// See `CallerEngine.inquire`.
  package mutating func inquire(_ offer: Offer, _ inquiry: Inquiry) {
    forget(offer.call)
    queues.main.engine.inquire(offer.tag, inquiry, deadline: offer.call.waitsUntil)
  }

  /// The program has taken a piece of the result.
  package mutating func take(from tag: UInt64, at now: Instant) {
    guard let call = calls[tag] else { return queues.main.engine.take(from: tag, at: now) }
    if call.takeEarlierPiece() { return }
    queue(of: call)?.engine.take(from: call.submission, at: now)
  }

  /// The program no longer waits. A keyed call goes on; any other is cancelled.
  package mutating func abandon(_ tag: UInt64) {
    guard let call = calls[tag] else { return queues.main.engine.abandon(tag) }
    queue(of: call)?.engine.abandon(call.submission)
    forget(call)
  }

  /// Cancels a keyed call, whoever has submitted it.
  package mutating func cancel(_ id: [UInt8], at now: Instant) {
    queues.use(queues.main, at: now)
    queues.main.engine.cancel(id)
  }

  /// Answers with `probed` once the main queue has taken all that was sent to it before.
  package mutating func probe(_ handle: Int64, deadline: Instant, at now: Instant) {
    queues.use(queues.main, at: now)
    probes.add(handle, of: queues.main, deadline: deadline)
  }

  /// Like `probe`, but for exactly those queues to which a request may still be on its way.
  package mutating func drain(_ handle: Int64, deadline: Instant, at now: Instant) {
    let busy = queues.all.filter { $0.hasStream && (!usesLanes || $0.mayHaveUnconfirmed(at: now)) }
    for queue in busy { probes.add(handle, of: queue, deadline: deadline) }
    if busy.isEmpty { queues.effects.append(.probed(handle, exists: false, workers: 0)) }
  }

  // MARK: the streams

  package mutating func receiveOpened(_ stream: StreamID) {
    guard let queue = queues[stream], queue.hasStream else { return }
    queue.receiveOpened()
    probes.receiveOpened(queue)
  }

  package mutating func receiveClosed(_ stream: StreamID, at now: Instant) {
    queues[stream]?.receiveClosed(at: now)
  }

  /// The relay has closed a stream with an error that another try would not change. For a lane that only means that the lane is
  /// unusable. For the main queue, the host fails its probes with that error, and abandons the calls that are not `isInLane`.
  package mutating func receiveRefusal(of stream: StreamID, at now: Instant) {
    guard let queue = queues[stream] else { return }
    if !queue.isLane { probes = Probes() }
    queues.receiveRefusal(of: queue, at: now)
    retryBlocked()
  }

  /// Whether the call is in a lane that has not refused the caller.
  package func isInLane(_ tag: UInt64) -> Bool {
    guard let queue = calls[tag].flatMap(queue(of:)) else { return false }
    return queue.isLane && queue.refusedAt == nil
  }

  package mutating func receive(_ response: QueueResponse, on stream: StreamID, at now: Instant) {
    guard let queue = queues[stream], queue.hasStream, response.kind != .unspecified else { return }
    if response.kind == .nearest || response.kind == .config {
      queues.learnNearest(from: response, of: queue)
      retryBlocked()
      if response.kind == .nearest { return }
    }
    queue.note(response, at: now)
    if response.kind == .renewed { queues.effects += probes.receive(response, of: queue) }
    if response.kind == .ended, queue.isLane, let call = queue.calls[response.tag],
      let cause = RoutedCall.Departure(response)
    {
      return move(call, from: queue, cause, at: now)
    }
    queue.engine.receive(response, at: now)
    collect(from: queue)
  }

  package mutating func receiveTick(at now: Instant) {
    for queue in queues.all {
      queue.engine.receiveTick(at: now)
      collect(from: queue)
      if queue.isLost(at: now) { evacuate(queue, at: now) }
    }
    for call in blocked where isWaiting(call) && call.waitsUntil <= now {
      let reason = queues.reasonForWaiting(of: call, at: now)
      fail(call, "deadline_exceeded", reason, call.budget.starts == 0 ? .unsent : nil)
    }
    queues.effects += probes.receiveTick(at: now)
    queues.receiveTick(at: now)
    recheckKeys()
  }

  /// Offers the waiting calls again, also to the queues whose keys the host has refused.
  package mutating func recheckKeys() {
    for queue in queues.all { queue.keyProblem = nil }
    retryBlocked()
  }

  private mutating func retryBlocked() {
    if blocked.isEmpty { return }
    // A call that still needs the main queue says so again.
    queues.main.isAwaited = false
    let newer = exchange(&untried, with: Fifo())
    for call in exchange(&blocked, with: []) + newer { untried.append(call) }
  }

  // MARK: moving calls

  /// Takes the calls that another queue is ready for out of a lane in which no worker can hold them.
  private mutating func evacuate(_ lane: CallerQueue, at now: Instant) {
    for call in lane.calls.values.sorted(by: { $0.number < $1.number })
    where call.isRetained && queues.choose(for: call, at: now) != nil {
      move(call, from: lane, .unreachable, at: now)
    }
    if lane.calls.isEmpty, !lane.engine.isIdle { queues.replace(lane) }
  }

  private mutating func move(
    _ call: RoutedCall, from lane: CallerQueue, _ cause: RoutedCall.Departure, at now: Instant
  ) {
    lane.calls[call.submission] = nil
    if let reason = call.leave(lane, cause, at: now) { return fail(call, "call_lost", reason) }
    untried.append(call)
  }

  // MARK: outputs

  package mutating func takeEvents() -> [CallerEngine.Event] {
    for queue in queues.all { collect(from: queue) }
    let direct = exchange(&queues.main.engine.events, with: [])
    return events.isEmpty ? direct : exchange(&events, with: []) + direct
  }

  package mutating func flush(at now: Instant) {
    for queue in queues.all {
      let requests = queue.flush(recalls: queues.isDeserted(queue), at: now)
      if !requests.isEmpty { queues.effects.append(.send(queue.id, requests)) }
    }
  }

  /// Turns the events of a queue's submissions into those of their calls.
  private mutating func collect(from queue: CallerQueue) {
    guard queue.isLane || !queue.calls.isEmpty else { return }
    for event in exchange(&queue.engine.events, with: []) {
      guard let call = queue.calls[event.tag] else {
        if !queue.isLane { events.append(event) }
        continue
      }
      switch event {
      case .stored(_, let pieces):
        let further = call.noteStored(pieces)
        if further > 0 { events.append(.stored(call.tag, pieces: further)) }
      case .accepted: events.append(.accepted(call.tag))
      case .piece(_, let piece):
        events.append(.piece(call.tag, piece))
        if piece.last { forget(call) }
      case .failed(_, let code, let reason, let detail):
        fail(
          call, code, code == "deadline_exceeded" ? reason + call.history(in: queue) : reason,
          detail)
      // Only calls that go straight to the main queue have these events.
      case .status, .cancelled, .result, .question, .jobs: break
      }
    }
  }

  private func queue(of call: RoutedCall) -> CallerQueue? {
    if case .queue(let stream) = call.place { queues[stream] } else { nil }
  }

  private mutating func fail(
    _ call: RoutedCall, _ code: String, _ reason: String,
    _ detail: CallerEngine.FailureDetail? = nil
  ) {
    forget(call)
    events.append(.failed(call.tag, code: code, reason: reason, detail: detail))
  }

  private mutating func forget(_ call: RoutedCall) {
    queue(of: call)?.calls[call.submission] = nil
    calls[call.tag] = nil
    call.place = .forgotten
  }
}
