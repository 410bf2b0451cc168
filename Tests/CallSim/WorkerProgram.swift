package import Base
import CallRules
package import Calls
package import ChannelMessages
import Codec
import Seeded

/// A worker's process, with the options of its release.
package final class WorkerProgram: CallProgram, CustomStringConvertible {
  private final class Handler {
    let call: SimCall
    let queue: ServedQueue
    let grant: QueueResponse
    let begunAt: Instant
    var nextAt: Instant
    var request: [[UInt8]] = []
    var hasWholeRequest = false
    var result = CallResult()
    var nested: SimCall?

    init(_ call: SimCall, _ grant: QueueResponse, in queue: ServedQueue, at now: Instant) {
      self.call = call
      self.grant = grant
      self.queue = queue
      begunAt = now
      nextAt = now
    }
  }

  package let release: Release
  package let region: String
  /// The program is stalled since then, and the library goes on.
  package var hungSince: Instant?
  package private(set) var isReady = false
  /// The process has crashed, or has stopped after its drain.
  package private(set) var hasExited = false
  package private(set) var hasCrashed = false
  private(set) var isFrozen = false
  private let ledger: CallLedger
  /// Makes the nested calls.
  private let caller: CallerProgram
  private var queues: WorkerQueues
  private var effects: [CallDispatcher.Effect] = []
  private var hasConfigured = false
  private var graceEndsAt: Instant?
  private var handlers: [Handler] = []
  /// The handlers that have lost their leases, and have yet to end.
  private var lingering: [(queue: ServedQueue, tag: UInt64, until: Instant)] = []
  /// The events that the program has not taken.
  private var untaken: [(queue: ServedQueue, event: WorkerEngine.Event)] = []

  package init(
    _ release: Release, in region: String = "", caller: CallerProgram, _ ledger: CallLedger
  ) {
    self.release = release
    self.region = region
    self.caller = caller
    self.ledger = ledger
    queues = WorkerQueues(
      ledger.skill, id: ledger.mix.random.next() | 1, leaseMilliseconds: release.leaseMilliseconds,
      slots: release.slots, label: WorkerLabel(name: "worker", skillVersion: release.record.version)
    )
    queues.main.engine.listing = release.listing.encoded()
    effects.append(.open(queues.main.stream, ledger.skill))
  }

  /// Its id in the main queue.
  package var id: UInt64 { queues.main.id }
  package var description: String { "worker \(region)\(id % 10_000)" }
  package var runningCalls: [SimCall] { handlers.map(\.call) }
  package var lingeringCount: Int { lingering.count }
  private var mix: OptionMix { ledger.mix }

  /// Stops as on SIGTERM.
  package func drain(at now: Instant) {
    graceEndsAt = now + release.grace
    queues.drain(at: now)
  }

  /// The next `flush` closes the streams.
  package func crash(at now: Instant) {
    for handler in handlers { stop(handler, "crash", at: now) }
    hasCrashed = true
    exit()
  }

  /// The host gives the process no input until it thaws.
  package func freeze() { isFrozen = true }

  package func thaw(at now: Instant) {
    receiveTick(at: now)
    takeEvents(at: now)
    isFrozen = false
    ledger.checkHolders(at: now)
  }

  private func exit() {
    hasExited = true
    effects += queues.all.map { .close($0.stream) }
  }

  // MARK: the host

  private func queue(of stream: StreamID) -> ServedQueue? {
    queues.all.first { $0.stream == stream }
  }

  package func receiveOpened(_ stream: StreamID, at now: Instant) {
    guard let queue = queue(of: stream) else { return }
    if queue === queues.main { hasConfigured = false }
    queues.receiveOpened(queue, at: now)
  }

  package func receive(_ response: QueueResponse, on stream: StreamID, at now: Instant) {
    guard let queue = queue(of: stream) else { return }
    queues.receive(response, from: queue, at: now)
    guard response.kind == .config, queue === queues.main else { return }
    if !exchange(&hasConfigured, with: true) {
      queue.engine.configure(release.config, release: release.checksum)
    } else if response.config?.keys.isEmpty == false {
      queues.noteConfigured(at: now)
    }
  }

  package func receiveClosed(_ stream: StreamID, at now: Instant) {
    if let queue = queue(of: stream) { queues.receiveClosed(queue) }
  }

  package func receiveTick(at now: Instant) {
    for queue in queues.all {
      queue.blockedHandlers = handlers.count { $0.queue === queue && $0.nested?.hasEnded == false }
    }
    queues.receiveTick(at: now)
    if let graceEndsAt, now >= graceEndsAt { queues.releaseAll(at: now) }
    guard let timeout = release.attemptTimeout else { return }
    for handler in handlers where now - handler.begunAt >= timeout {
      handler.queue.engine.abort(
        handler.grant.tag, .retry(reason: "timeout", pauseMilliseconds: release.retryMilliseconds),
        code: "attempt_timeout", reason: "timeout", at: now)
    }
  }

  package func flush(at now: Instant) -> [CallDispatcher.Effect] {
    while !hasExited {
      takeEvents(at: now)
      runProgram(at: now)
      queues.flush(at: now)
      if !queues.hasEvents { break }
    }
    for queue in queues.all where !hasExited && !queue.engine.channel.outbox.isEmpty {
      effects.append(.send(queue.stream, exchange(&queue.engine.channel.outbox, with: [])))
    }
    if !hasExited, graceEndsAt != nil, handlers.isEmpty, hasConfigured,
      queues.main.engine.channel.isOpen, queues.isDrained(at: now)
    {
      exit()
    }
    return exchange(&effects, with: [])
  }

  // MARK: the library

  private func takeEvents(at now: Instant) {
    guard queues.hasEvents else { return }
    for event in exchange(&queues.events, with: []) {
      switch event {
      case .attach(let lane): effects.append(.open(lane.stream, lane.name))
      case .detach(let lane): effects.append(.close(lane.stream))
      case .laneConfig(let lane, let config):
        let terms = QueueConfig(
          identity: config.identity, callers: release.config.callers,
          maxAttempts: release.config.maxAttempts)
        lane.engine.join(terms, release: release.checksum, at: now)
      case .ready: isReady = true
      }
    }
    for queue in queues.all {
      for event in exchange(&queue.engine.events, with: []) {
        if case .lost(let tag, let code, _) = event {
          lose(tag, in: queue, code, at: now)
        } else if case .returned(let reason) = event {
          ledger.violate("\(self) has to return a call: \(reason)")
        } else {
          untaken.append((queue, event))
        }
      }
    }
  }

  private func lose(_ tag: UInt64, in queue: ServedQueue, _ code: String, at now: Instant) {
    untaken.removeAll { $0.queue === queue && $0.event.grant?.tag == tag }
    lingering.append((queue, tag, now + .milliseconds(Int64(mix.random.below(500)))))
    guard let handler = handler(of: tag, in: queue) else { return }
    if code == "attempt_timeout" { handler.call.spentAttempts += 1 }
    stop(handler, code, at: now)
  }

  // MARK: the program

  private func runProgram(at now: Instant) {
    let isStalled = now - (hungSince ?? now) > .seconds(1)
    queues.setStalled(isStalled, at: now)
    if isStalled {
      for (queue, event) in untaken {
        if let grant = event.grant { queue.engine.giveBack(grant.tag, .unbegun) }
      }
      untaken.removeAll { $0.event.grant != nil }
    }
    if hungSince != nil { return }
    for (queue, event) in exchange(&untaken, with: []) {
      if let grant = event.grant { start(grant, in: queue, at: now) }
      if case .piece(let tag, let piece) = event { read(piece, of: tag, in: queue) }
    }
    while let index = lingering.firstIndex(where: { $0.until <= now }) {
      let (queue, tag, _) = lingering.remove(at: index)
      queue.engine.endHandler(tag)
    }
    for handler in handlers where !hasExited && handler.hasWholeRequest && handler.nextAt <= now {
      advance(handler, at: now)
    }
  }

  private func handler(of tag: UInt64, in queue: ServedQueue) -> Handler? {
    handlers.first { $0.queue === queue && $0.grant.tag == tag }
  }

  private func start(_ grant: QueueResponse, in queue: ServedQueue, at now: Instant) {
    let call = ledger.noteStart(grant, by: self, at: now)
    if handlers.count + lingering.count >= release.slots {
      ledger.violate("a worker runs more handlers than it has slots")
    }
    let handler = Handler(call, grant, in: queue, at: now)
    if !release.isBroken { handler.nextAt = now + ledger.workTime(call) }
    handlers.append(handler)
    if let piece = grant.piece { read(piece, of: grant.tag, in: queue) }
    guard call.choices.nests, call.starts.count <= 2 else { return }
    var choices = CallChoices()
    choices.timeout = min(.milliseconds(Int64(grant.milliseconds)), call.choices.timeout)
    let nested = ledger.makeCall(choices, at: now)
    nested.parent = (queue.name.lane, grant.tag)
    handler.nested = nested
    caller.start(nested, at: now)
  }

  private func read(_ piece: QueuePiece, of tag: UInt64, in queue: ServedQueue) {
    guard let handler = handler(of: tag, in: queue) else { return }
    handler.request.append(piece.data)
    handler.hasWholeRequest = piece.last
    queue.engine.take(from: tag)
    if piece.last, handler.request != handler.call.request {
      ledger.violate("a handler of \(handler.call) reads another request")
    }
  }

  private func advance(_ handler: Handler, at now: Instant) {
    let call = handler.call
    if handler.nested?.hasEnded == false { return }
    if call.isPoison { return crash(at: now) }
    if release.refuses(call) {
      // Another release may get the same attempt.
      call.attempt = handler.grant.attempt - 1
      call.refusals += 1
      return finish(handler, .refusal, at: now)
    }
    if release.isBroken { return finish(handler, .error, at: now) }
    if call.isErratic, call.starts.count <= 4, mix.random.oneIn(10) {
      return fail(handler, at: now)
    }
    let sent = handler.result.pieces.count
    guard call.choices.streams, sent < call.request.count else {
      return finish(handler, .unspecified, at: now)
    }
    send(call.request[sent], isLast: false, of: handler)
    handler.nextAt = now + .milliseconds(Int64(mix.random.below(100)))
  }

  /// The handler raises an error, or asks for a retry.
  private func fail(_ handler: Handler, at now: Instant) {
    let isLast = handler.grant.leaseBudget().isSpent
    let raises = mix.random.oneIn(2)
    if raises, isLast || release.retryMilliseconds == 0 { return finish(handler, .error, at: now) }
    let counts = raises || release.config.maxAttempts == 1 || mix.random.oneIn(2)
    if counts { handler.call.spentAttempts += 1 } else { handler.call.freeRetries += 1 }
    if !raises, mix.draws(.pauseSkill, oneIn: 2) {
      queues.throttle(milliseconds: UInt64(mix.random.within(1...2_000)))
    }
    handler.queue.engine.giveBack(
      handler.grant.tag,
      .retry(reason: "asked", pauseMilliseconds: release.retryMilliseconds, counts: counts))
    stop(handler, "retry", at: now)
  }

  private func finish(_ handler: Handler, _ outcome: QueueOutcome, at now: Instant) {
    handler.result.outcome = outcome
    send([], isLast: true, of: handler)
    handler.call.returned.append(handler.result)
    handler.call.returnedAt = handler.call.returnedAt ?? now
    stop(handler, outcome == .unspecified ? "result" : "error or refusal", at: now)
  }

  private func send(_ data: [UInt8], isLast: Bool, of handler: Handler) {
    let tag = handler.grant.tag
    let piece = data + bigEndianBytes(tag)
    handler.result.pieces.append(piece)
    handler.queue.engine.add(piece, isLast: isLast, outcome: handler.result.outcome, to: tag)
  }

  private func stop(_ handler: Handler, _ cause: String, at now: Instant) {
    handlers.removeAll { $0 === handler }
    ledger.noteStop(of: handler.call, by: self, cause, at: now)
    if let nested = handler.nested, !nested.hasEnded { caller.cancel(nested, at: now) }
  }
}

extension ServedQueue {
  fileprivate var stream: CallDispatcher.StreamID { Int(truncatingIfNeeded: id) }
}

extension WorkerEngine.Event {
  fileprivate var grant: QueueResponse? {
    if case .lease(let grant) = self { grant } else { nil }
  }
}
