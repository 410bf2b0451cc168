import AgentBase
import Base
import ChannelMessages
import Seeded

@testable import CallClient

/// A program that serves one skill with the options of its release. SAFETY: a simulation has one thread.
package final class WorkerProgram: CustomStringConvertible, @unchecked Sendable {
  private final class Handler: @unchecked Sendable {
    let call: SimCall
    let facts: CallFacts
    let claim: LeaseClaim
    let deadline: Instant
    var isRunning = false
    /// The time at which its work is done.
    var readyAt = Instant.zero
    var request: [[UInt8]] = []
    var progress: SimProgress = SimProgress()
    /// The number of this start among all of the call.
    var start: Int = 0
    var savesLeft: Int = 3
    /// The states that are not durable yet, and whether the handler waits for them.
    var unconfirmed: Fifo<Int> = Fifo()
    var awaitsStates: Bool = false
    var nested: SimCall?

    init(_ call: SimCall, _ facts: CallFacts, _ claim: LeaseClaim, at now: Instant) {
      self.call = call
      self.facts = facts
      self.claim = claim
      deadline = now + facts.timeout.boundedInterval
    }

    /// The text by which a caller knows the result of this attempt.
    var mark: String { "lease \(claim.tag)" }
  }

  package let release: Release
  package let region: String
  package let description: String
  /// Its id in the main queue; 0: it has not attached yet.
  package private(set) var id: UInt64 = 0
  package private(set) var isReady = false
  /// The process has crashed, or has stopped after its drain.
  package private(set) var hasExited = false
  package private(set) var hasCrashed = false
  /// The handlers fail as those of a broken release do.
  package var hasBrokenDown: Bool = false
  /// The worker has asked for addressed calls only.
  package private(set) var isRetiring: Bool = false
  /// The handlers that have lost their leases, and have yet to end: in ordinary slots, and in control slots.
  package private(set) var lingeringCount = 0
  private var lingeringControlCount: Int = 0
  private var addressee: Addressee?
  private(set) var isFrozen = false
  private let ledger: CallLedger
  private let agent: SimAgent
  private let handle: Int64
  /// Makes the nested calls.
  private let caller: CallerProgram?
  private var handlers: [Handler] = []
  /// By lease: the earlier attempts that do not count, as the wire has shown them.
  private var uncounted: [UInt64: UInt32] = [:]
  private var pace: HandlerPace = HandlerPace()
  private var mix: OptionMix { ledger.mix }
  private var now: Instant { agent.time }

  package init(
    _ release: Release, in agent: SimAgent, region: String = "", caller: CallerProgram? = nil,
    _ ledger: CallLedger
  ) {
    self.release = release
    self.agent = agent
    self.region = region
    self.caller = caller
    self.ledger = ledger
    description = "worker \(region)\(ledger.mix.random.below(10_000))"
    handle = agent.makeHandle()
    agent.tap.observers[ledger.skill] = self
    agent.onLog = { [self] in ledger.noteLog($0, of: description, at: now) }
    agent.listen(to: handle) { [self] in receive($0) }
    agent.send([.serve(ledger.skill.description, release.options)], to: handle)
  }

  package var runningCalls: [SimCall] { handlers.map(\.call) }

  /// The address is 0 until the worker has attached.
  package var address: UInt64 { addressee?.address.number ?? 0 }

  package func isAddressee(of call: SimCall) -> Bool {
    addressee != nil && call.addressee === addressee
  }

  /// Stops as on SIGTERM. A worker with sessions may retire for a moment first, as a bridge does.
  package func drain() {
    guard addressee?.hasSessions == true, !hasExited, mix.random.oneIn(2) else {
      return stopServing()
    }
    isRetiring = true
    agent.send([.retire], to: handle)
    agent.run(after: .milliseconds(Int64(mix.random.below(1_000)))) { [self] in stopServing() }
  }

  private func stopServing() {
    addressee?.isGone = true
    agent.send([.end(after: release.grace.duration)], to: handle)
  }

  package func crash() {
    for handler in handlers { stop(handler, "crash") }
    hasCrashed = true
    exit()
  }

  /// The simulator stops the agent's loop.
  package func noteFreeze() { isFrozen = true }

  /// The loop has had its first turn after a freeze.
  package func noteThaw() {
    if exchange(&isFrozen, with: false) { ledger.checkHolders(afterThawOf: self, at: now) }
  }

  private func exit() {
    hasExited = true
    addressee?.isGone = true
    agent.kill()
  }

  // MARK: events

  private func receive(_ event: SkillEvent) {
    switch event {
    case .serving: isReady = true
    case .call(let lease, let facts):
      guard let call = ledger.call(named: facts.trace.traceparent),
        let claim = LeaseClaim.find(lease)
      else {
        return ledger.violate("\(self) gets a call that nobody has made")
      }
      let handler = Handler(call, facts, claim, at: now)
      agent.listen(to: lease) { [self] in receive($0, for: handler) }
      agent.whenRunning { [self] in if claim.begin() { start(handler) } }
    case .stopped:
      if !handlers.isEmpty { ledger.violate("\(self) stops without cancelling its handlers") }
      exit()
    default: ledger.violate("\(self) has the event \(event)")
    }
  }

  private func receive(_ event: SkillEvent, for handler: Handler) {
    switch event {
    case .piece(let piece, _, _): agent.whenRunning { [self] in read(piece, in: handler) }
    case .stored: break
    case .saved: noteSaved(in: handler)
    case .failed(let error): if handler.isRunning { cancel(handler, error.code) }
    default: ledger.violate("a handler of \(handler.call) has the event \(event)")
    }
  }

  // MARK: handlers

  private func start(_ handler: Handler) {
    let call = handler.call
    handler.start = call.starts.count
    handler.progress = ledger.noteStart(
      of: call, handler.facts, uncounted: uncounted[handler.claim.tag] ?? 0, by: self, at: now)
    let isControl: Bool = handler.facts.isControl
    let slots: Int =
      isControl ? release.controlSlots - lingeringControlCount : release.slots - lingeringCount
    if handlers.count(where: { $0.facts.isControl == isControl }) >= slots {
      ledger.violate("a worker runs more handlers than it has slots")
    }
    if !isControl, !call.hasEnteredLane, let violation = pace.noteStart(handler.claim.tag, at: now)
    {
      ledger.violate(violation)
    }
    handler.isRunning = true
    handler.readyAt = release.isBroken ? now : now + ledger.workTime(call)
    handlers.append(handler)
    guard let caller, call.choices.nests, call.starts.count <= 2 else { return }
    var choices = CallChoices()
    choices.timeout = min(handler.deadline - now, call.choices.timeout)
    let nested = ledger.makeCall(choices, at: now)
    nested.parent = handler.claim
    handler.nested = nested
    caller.start(nested)
  }

  private func read(_ piece: Piece, in handler: Handler) {
    guard handler.isRunning else { return }
    handler.request.append(piece.data)
    agent.send([.take], to: handler.claim.handle)
    guard piece.isLast else { return }
    if handler.request != handler.call.request {
      ledger.violate("a handler of \(handler.call) reads another request")
    }
    resume(handler, after: handler.readyAt - now)
  }

  private func resume(_ handler: Handler, after pause: Interval) {
    agent.run(after: pause) { [self] in if handler.isRunning { advance(handler) } }
  }

  private func advance(_ handler: Handler) {
    let call = handler.call
    if handler.nested?.hasEnded == false { return resume(handler, after: .milliseconds(50)) }
    if call.isPoison { return crash() }
    if release.refuses(call) {
      // Another release may get the same attempt.
      call.attempt = UInt32(handler.facts.attempt + handler.progress.questions - 1)
      call.refusals += 1
      return finish(
        handler, .refusal, .refuse(Piece(failure: handler.mark, code: "invalid_request")))
    }
    if release.isBroken || hasBrokenDown {
      return raise(in: handler, isRetryable: release.retriesErrors)
    }
    if call.isErratic, call.starts.count <= 4, mix.random.oneIn(10) {
      return mix.random.oneIn(2)
        ? raise(in: handler, isRetryable: release.retryMilliseconds > 0) : retry(handler)
    }
    if saveOrAsk(in: handler) { return }
    let form = Payload.Kind.bytes.rawValue | (call.choices.streams ? Piece.streamed : 0)
    guard var part = call.parts.dropFirst(handler.progress.parts.count).first else {
      return finish(
        handler, .unspecified, .add(Piece(form: form, data: Array(handler.mark.utf8), isLast: true))
      )
    }
    if call.choices.hasEvents { part.append(UInt8(truncatingIfNeeded: handler.start)) }
    handler.progress.parts.append(part)
    agent.send([.add(Piece(form: form, data: part, isLast: false))], to: handler.claim.handle)
    // Parts without a pause leave in a bundle.
    let longest = call.choices.hasTokens ? 15 : mix.random.pick([1, 100, 100])
    resume(handler, after: .milliseconds(Int64(mix.random.below(longest))))
  }

  /// Returns whether the handler has ended, or waits for its state.
  private func saveOrAsk(in handler: Handler) -> Bool {
    let call: SimCall = handler.call
    let partsLeft: Int = call.parts.count - handler.progress.parts.count
    if call.choices.saves, handler.facts.canSave, handler.savesLeft > 0,
      mix.random.oneIn(2 + partsLeft / 4)
    {
      handler.savesLeft -= 1
      agent.send([.save(makeState(in: handler, isQuestion: false))], to: handler.claim.handle)
      handler.unconfirmed.append(handler.progress.state!)
      handler.awaitsStates = mix.random.oneIn(2)
      if handler.awaitsStates { return true }
    }
    guard handler.facts.canAsk, handler.progress.questions < call.choices.questions,
      mix.random.oneIn(1 + partsLeft)
    else { return false }
    let state: Payload = makeState(in: handler, isQuestion: true)
    call.freeRetries += 1
    stop(handler, "question")
    agent.send(
      [.ask("\(handler.progress.state!)", schema: nil, state: state)], to: handler.claim.handle)
    return true
  }

  private func makeState(in handler: Handler, isQuestion: Bool) -> Payload {
    let call: SimCall = handler.call
    let isLarge: Bool = call.choices.hasLargeState && handler.progress.state == nil
    let padding: Int = isLarge ? Limits.queuePieceBytes : mix.random.within(call.choices.pieceBytes)
    let state: Payload = call.journal.add(
      &handler.progress, isQuestion: isQuestion, padding: padding)
    ledger.note(
      call, "sends state \(handler.progress.state!) after \(handler.progress.parts.count) parts",
      at: now)
    return state
  }

  private func noteSaved(in handler: Handler) {
    guard let state = handler.unconfirmed.pop() else {
      return ledger.violate("\(handler.call) has more confirmations than states")
    }
    ledger.note(handler.call, "has saved state \(state)", at: now)
    handler.call.journal.confirm(state, at: now)
    if handler.unconfirmed.isEmpty, exchange(&handler.awaitsStates, with: false) {
      resume(handler, after: .milliseconds(Int64(mix.random.below(500))))
    }
  }

  private func raise(in handler: Handler, isRetryable: Bool) {
    let command = SkillCommand.fail(
      Piece(failure: HandlerError(handler.mark)), isRetryable: isRetryable)
    guard isRetryable, !handler.facts.isLastAttempt else { return finish(handler, .error, command) }
    handler.call.spentAttempts += 1
    stop(handler, "retryable error")
    agent.send([command], to: handler.claim.handle)
  }

  private func retry(_ handler: Handler) {
    let counts = release.config.maxAttempts == 1 || mix.random.oneIn(2)
    if counts { handler.call.spentAttempts += 1 } else { handler.call.freeRetries += 1 }
    let pausesSkill = mix.draws(.pauseSkill, oneIn: 2)
    let pause = Duration.milliseconds(pausesSkill ? mix.random.within(1...2_000) : 0)
    stop(handler, "retry")
    agent.send(
      [.retry(after: pause, counts: counts, pausesSkill: pausesSkill)], to: handler.claim.handle)
  }

  private func finish(_ handler: Handler, _ outcome: QueueOutcome, _ command: SkillCommand) {
    var result: CallResult = CallResult(mark: handler.mark, outcome: outcome)
    if outcome == .unspecified {
      result.parts = handler.progress.parts
      result.worker = handler.call.namesWorker ? addressee?.address.text : nil
    }
    handler.call.returned.append(result)
    handler.call.returnedAt = handler.call.returnedAt ?? now
    stop(handler, outcome == .unspecified ? "result" : "error or refusal")
    agent.send([command], to: handler.claim.handle)
  }

  /// The handler has lost its lease, and takes a moment to end.
  private func cancel(_ handler: Handler, _ code: String) {
    if code == "attempt_timeout" { handler.call.spentAttempts += 1 }
    stop(handler, code)
    if handler.facts.isControl { lingeringControlCount += 1 } else { lingeringCount += 1 }
    agent.run(after: .milliseconds(Int64(mix.random.below(500)))) { [self] in
      if handler.facts.isControl { lingeringControlCount -= 1 } else { lingeringCount -= 1 }
      agent.send([.end(after: .zero)], to: handler.claim.handle)
    }
  }

  private func stop(_ handler: Handler, _ cause: String) {
    handler.isRunning = false
    handlers.removeAll { $0 === handler }
    ledger.noteStop(of: handler.call, by: self, cause, at: now)
    guard let nested = handler.nested, !nested.hasEnded else { return }
    nested.giveUp(at: now)
    caller?.cancel(nested)
  }
}

extension WorkerProgram: WireObserver {
  func observe(_ request: QueueRequest, to queue: QueueName) {
    if request.kind == .open, queue.lane == nil { id = request.worker }
    if request.kind == .open, addressee == nil {
      let own: Addressee = Addressee(WorkerAddress(random: request.address), release.config)
      addressee = own
      ledger.addressees.append(own)
    }
    for key in request.config?.keys ?? [] { ledger.heads.add(key) }
  }

  func observe(_ response: QueueResponse) {
    pace.observe(response)
    guard response.kind == .lease else { return }
    uncounted[response.tag] = response.uncounted
    if response.milliseconds == 0 { ledger.violate("\(self) gets a call after its deadline") }
  }
}
