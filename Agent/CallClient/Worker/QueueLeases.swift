import AgentBase
import Base
import BaseCrypto
import CallCrypto
import CallRules
import Calls
import ChannelMessages
import MLSCrypto

/// The calls that a worker has from one queue or lane: opens requests, hands them to the program, and seals results. On the
/// agent's loop.
final class QueueLeases {
  let queue: ServedQueue
  var opener: RequestOpener
  private let hub: HubServices
  private let options: ServeOptions
  private let admission: CallAdmission
  /// By tag.
  private var leases: [UInt64: WorkerLease] = [:]
  private var arriving: [UInt64: ArrivingLease] = [:]
  /// Under a rate: the leases whose handlers may not have begun, the oldest first.
  private var handedOver: Fifo<(tag: UInt64, at: Instant)> = Fifo()
  /// The features that the node lacks, and that the log has named.
  private var missingFeatures: Set<String> = []
  private var orderedLeases: [WorkerLease] { leases.values.sorted { $0.tag < $1.tag } }
  private var skill: QueueName { queue.name.main }
  private var lane: String? { queue.name.lane }
  private var now: Instant { hub.now.monotonic }

  init(
    _ queue: ServedQueue, _ options: ServeOptions, _ admission: CallAdmission, in hub: HubServices
  ) {
    self.queue = queue
    self.hub = hub
    self.options = options
    self.admission = admission
    opener = RequestOpener(
      queue.name, hub.context.trust, requiresAuthentication: hub.context.settings.credential != nil,
      callers: options.callers)
  }

  var isEmpty: Bool { leases.isEmpty && arriving.isEmpty }

  /// The handlers that have ignored their cancellation for a whole lease.
  var stuckHandlers: Int {
    leases.values.count { lease in
      lease.lostAt.map { now - $0 >= options.lease.boundedInterval } ?? false
    }
  }

  /// The handlers that wait for a call to their own skill.
  var blockedHandlers: Int { leases.values.count { $0.claim.awaitsSelfCall } }

  // MARK: the program

  func run(_ command: SkillCommand, for lease: WorkerLease) {
    // The engine ignores all of these for a lost lease.
    switch command {
    case .add(let piece, let isError):
      add(
        piece, outcome: piece.isFailure || isError && piece.isLast ? .error : .unspecified,
        to: lease)
      if !piece.isLast { return sendWaitingStates(of: lease) }
    case .save(let state): return save(state, of: lease)
    case .ask(let value, let schema, let state):
      ask(CallQuestion(value: value, schema: schema ?? ""), with: state, lease)
    case .retire, .resize: return
    case .releaseBundle: return reviewBundle(of: lease)
    case .take: return queue.engine.take(from: lease.tag)
    case .progress(let piece): return report(progress: piece, of: lease)
    case .fail(let piece, _) where lease.claim.withdraw(), .refuse(let piece):
      admission.replays?.withdraw(lease.tag, in: lane)
      add(piece, outcome: .refusal, to: lease)
    case .fail(_, isRetryable: true) where !lease.isLastAttempt:
      releaseBundle(of: lease)
      queue.engine.giveBack(
        lease.tag, retry(of: lease, "the handler has failed with a retryable error"))
    case .fail(let piece, _): add(piece, outcome: .error, to: lease)
    case .retry where lease.claim.withdraw(): giveBack(unbegun: lease)
    case .retry(let pause, let counts, let pausesSkill):
      if pausesSkill { noteUse(of: "pausing a skill", { $0.hasLimits }, since: "0.4.0") }
      if !counts { noteUse(of: "retries that use up no attempt", { $0.hasJobs }, since: "0.3.0") }
      let reason = "the handler has asked for a retry"
      releaseBundle(of: lease)
      queue.engine.giveBack(lease.tag, retry(of: lease, reason, after: pause, counts: counts))
    default:
      // An unsupervised program does not say whether it has begun, and its END never costs an attempt.
      let isUnbegun = !options.isSupervised || lease.claim.withdraw()
      if isUnbegun {
        giveBack(unbegun: lease)
      } else {
        releaseBundle(of: lease)
        queue.engine.giveBack(lease.tag, .interrupted)
      }
      lease.claim.lose()
    }
    forget(lease)
  }

  private func add(_ piece: Piece, outcome: QueueOutcome, to lease: WorkerLease) {
    if outcome == .error { admission.replays?.allowLaterAttempt(of: lease.tag, in: lane) }
    // A queue offers a refused call to another release only if the refusal is the lease's first piece.
    if outcome != .refusal { sendAddress(for: lease) }
    lease.saves.isInPayload = piece.form & Piece.continued != 0
    for ready in lease.bundler.add(lease.result.fit(piece), at: now) {
      send(ready, outcome: outcome, of: lease)
    }
    hub.releaseSoon(lease)
  }

  private func reviewBundle(of lease: WorkerLease) {
    lease.awaitsBundleTimer = false
    for bundle in lease.bundler.releaseIfDue(at: now) {
      send(bundle, outcome: .unspecified, of: lease)
    }
    hub.releaseSoon(lease)
  }

  /// Precedes the engine's tick. A job's stored parts must not lag behind its progress report, nor stay in a stopping worker.
  func releaseBundles(isStopping: Bool) {
    let due = leases.values.filter { exchange(&$0.hasNewReport, with: false) || isStopping }
    for lease in due.sorted(by: { $0.tag < $1.tag }) { releaseBundle(of: lease) }
  }

  private func releaseBundle(of lease: WorkerLease) {
    for bundle in lease.bundler.release(at: now) { send(bundle, outcome: .unspecified, of: lease) }
  }

  private func send(_ piece: Piece, outcome: QueueOutcome, of lease: WorkerLease) {
    guard let sealed = try? lease.result.seal(piece, random: hub.random) else {
      return abortSealing(of: lease)
    }
    lease.saves.noteSent(.unspecified)
    queue.engine.add(
      sealed, isLast: piece.isLast, outcome: outcome, code: piece.failureCode, to: lease.tag)
  }

  private func abortSealing(of lease: WorkerLease) {
    let reason = "the worker cannot encrypt the result"
    queue.engine.abort(lease.tag, .retry(reason: reason), code: "mls", reason: reason, at: now)
  }

  private func sendAddress(for lease: WorkerLease) {
    guard exchange(&lease.owesAddress, with: false) else { return }
    lease.bundler.noteOtherPiece()
    send(hub.address.piece, outcome: .unspecified, of: lease)
  }

  private func report(progress: Piece, of lease: WorkerLease) {
    guard progress.data.count <= AgentLimits.progressBytes else {
      let text =
        "a progress report of \(skill) is dropped: it exceeds \(AgentLimits.progressBytes) bytes"
      return hub.log.warn(.largeProgress, text, at: now)
    }
    noteUse(of: "progress reports", { $0.hasJobs }, since: "0.3.0")
    if let sealed = try? lease.result.seal(progress: progress) {
      queue.engine.report(progress: sealed, of: lease.tag)
      lease.hasNewReport = true
    }
  }

  /// The relay reads the reason, so it is never the handler's own text.
  private func retry(
    of lease: WorkerLease, _ reason: String, after pause: Duration = .zero, counts: Bool = true
  ) -> WorkerEngine.Parting {
    let jitter = 1 - hub.context.loop.randomFraction() / 5
    let backoff =
      options.retry?.pauseMilliseconds(after: lease.countedAttempts, jitter: jitter) ?? 0
    let milliseconds = pause > .zero ? UInt64(max(pause.wholeMilliseconds, 1)) : backoff
    return .retry(reason: reason, pauseMilliseconds: milliseconds, counts: counts)
  }

  /// Warns once if the node lacks a feature that the program uses.
  func noteUse(of feature: String, _ isSupported: (QueueFeatures) -> Bool, since version: String) {
    guard queue.engine.node.map(isSupported) == false, missingFeatures.insert(feature).inserted
    else {
      return
    }
    hub.context.warn(
      "the node of \(skill) does not support \(feature): upgrade the relay to \(version) or later")
  }

  // MARK: states and questions

  private func save(_ state: Payload?, of lease: WorkerLease) {
    if let reason = lease.saves.obstacle(to: state) {
      return queue.engine.abort(
        lease.tag, .reject(reason: reason), code: "bad_request", reason: reason, at: now)
    }
    lease.saves.add(state)
    sendWaitingStates(of: lease)
  }

  private func sendWaitingStates(of lease: WorkerLease) {
    while let state = lease.saves.next() {
      sendState(of: lease) { try? $0.seal(state: state) }
    }
  }

  private func ask(_ question: CallQuestion, with state: Payload?, _ lease: WorkerLease) {
    if let error = lease.saves.refusal(of: question, with: state) {
      return add(Piece(failure: error), outcome: .error, to: lease)
    }
    admission.replays?.allowLaterAttempt(of: lease.tag, in: lane)
    if lease.isInSession { queue.engine.channel.setAddress(hub.address.number, of: lease.tag) }
    sendState(of: lease) { try? $0.seal(question, state: state) }
  }

  /// Sends the result so far, and then the state that `seal` makes of it.
  private func sendState(of lease: WorkerLease, seal: (ResultWriter) -> [QueuePiece]?) {
    sendAddress(for: lease)
    releaseBundle(of: lease)
    guard let pieces = seal(lease.result) else { return abortSealing(of: lease) }
    for piece in pieces {
      lease.bundler.noteOtherPiece()
      lease.saves.noteSent(piece.role)
      queue.engine.add(piece.data, isLast: piece.last, role: piece.role, to: lease.tag)
    }
  }

  // MARK: the end of a lease

  /// Tells the program that the lease is over. A supervised handler that has begun holds its slot until it has ended.
  private func lose(_ lease: WorkerLease, _ error: AgentError) {
    guard lease.lostAt == nil else { return }
    lease.lostAt = now
    lease.claim.lose()
    hub.handles.emit(lease.handle, .failed(error.ofCall(lease.callID)))
    if !options.isSupervised || lease.claim.begunAt == nil { forget(lease) }
  }

  private func forget(_ lease: WorkerLease) {
    leases[lease.tag] = nil
    lease.claim.close()
    queue.engine.endHandler(lease.tag)
    hub.handles.end(lease.handle, nil)
  }

  private func giveBack(unbegun lease: WorkerLease) {
    admission.replays?.withdraw(lease.tag, in: lane)
    queue.engine.giveBack(lease.tag, .unbegun)
  }

  func giveBackUnbegun(_ error: AgentError) {
    for tag in exchange(&arriving, with: [:]).keys.sorted() { queue.engine.giveBack(tag, .unbegun) }
    for lease in orderedLeases where lease.claim.withdraw() {
      giveBack(unbegun: lease)
      lose(lease, error)
    }
  }

  func timeOutAttempts(after timeout: Duration) {
    for lease in orderedLeases where lease.lostAt == nil {
      guard let begunAt = lease.claim.begunAt, now - begunAt >= (timeout / 2).boundedInterval else {
        continue
      }
      queue.engine.endBackpressure(of: lease.tag)
      guard now - begunAt >= timeout.boundedInterval else { continue }
      let reason = "the attempt has exceeded its timeout of \(timeout / .seconds(1)) seconds"
      hub.context.warn(
        "a handler of \(skill) is cancelled: \(reason) (call id: \(lease.callID))")
      releaseBundle(of: lease)
      queue.engine.abort(
        lease.tag, retry(of: lease, reason), code: "attempt_timeout", reason: reason, at: now)
    }
  }

  /// Ends all leases for the program, as the worker has closed.
  func close(_ error: AgentError) {
    for lease in orderedLeases {
      lose(lease, error)
      forget(lease)
    }
  }

  // MARK: events

  /// Follows the engine's `receive`.
  func note(_ response: QueueResponse) {
    if response.keyed { leases[response.tag]?.bundler.noteReaders(in: response) }
    if response.kind == .stored || response.kind == .ended, !queue.engine.holds(response.tag) {
      let unanswered: ReplayGuard.Ending = response.code == "cancelled" ? .cancelled : .returned
      admission.replays?.endLease(
        response.tag, in: lane, response.kind == .stored ? .answered : unanswered)
    }
  }

  func runEvents(for worker: SkillWorker) {
    for event in exchange(&queue.engine.events, with: []) { run(event, for: worker) }
  }

  private func run(_ event: WorkerEngine.Event, for worker: SkillWorker) {
    switch event {
    case .lease(let grant):
      guard let first = grant.piece, first.role != .unspecified else {
        return open(grant, after: nil, for: worker)
      }
      arriving[grant.tag] = ArrivingLease(grant, at: now)
      receive(first, ofArriving: grant.tag, for: worker)
    case .returned(let reason):
      hub.log.warn(.refusedCall, "a call of \(skill) is returned: \(reason)", at: now)
    case .piece(let tag, let sealed):
      guard let lease = leases[tag] else { return receive(sealed, ofArriving: tag, for: worker) }
      guard let piece = try? lease.request.open(sealed.data[...], isLast: sealed.last) else {
        let reason = "the worker cannot decrypt the request"
        return queue.engine.abort(
          tag, .reject(reason: reason), code: "damaged", reason: reason, at: now)
      }
      hub.handles.emit(lease.handle, .piece(piece))
    case .stored(let tag, let pieces):
      guard let lease = leases[tag] else { return }
      let own: Int = lease.bundler.receiveStored(pieces)
      if own > 0 { hub.handles.emit(lease.handle, .stored(pieces: own)) }
      for _ in 0..<lease.saves.receiveStored(pieces) { hub.handles.emit(lease.handle, .saved) }
    case .lost(let tag, let code, let reason):
      arriving[tag] = nil
      guard let lease = leases[tag] else { return queue.engine.endHandler(tag) }
      lose(lease, AgentError(.runtime, code, reason))
    }
  }

  private func receive(_ piece: QueuePiece, ofArriving tag: UInt64, for worker: SkillWorker) {
    guard let lease = arriving.removeValue(forKey: tag) else { return }
    if piece.role == .unspecified {
      let grant = lease.grant(with: piece, at: now)
      // The deadline may have passed while the state was on its way.
      guard grant.milliseconds > 0 else { return queue.engine.giveBack(tag, .unbegun) }
      open(grant, after: lease, for: worker)
    } else if lease.add(piece) {
      arriving[tag] = lease
      queue.engine.take(from: tag)
    } else {
      queue.engine.giveBack(tag, .reject(reason: "the call's saved state is too large"))
    }
  }

  private func open(_ grant: QueueResponse, after saved: ArrivingLease?, for worker: SkillWorker) {
    do throws(CryptoFault) { try begin(grant, after: saved, for: worker) } catch {
      let reason = "the worker cannot decrypt the request, or its caller is not proved"
      let binding = grant.agent.isEmpty ? "" : " to be \(grant.agent), whose API key it uses"
      queue.engine.giveBack(grant.tag, .reject(reason: reason + binding))
    }
  }

  /// Returns a call uncounted. A new policy usually reaches a worker within a moment, so the first pauses are short and silent.
  private func postpone(_ grant: QueueResponse, because reason: String) {
    let isEarly: Bool = grant.attempt <= 5
    if !isEarly { hub.log.warn(.refusedCall, "a call of \(skill) is returned: \(reason)", at: now) }
    queue.engine.giveBack(
      grant.tag, .retry(reason: reason, pauseMilliseconds: isEarly ? 100 : 1_000, counts: false))
  }

  /// Calls that pile up before a stalled program would all start at once. Returns false if this one has to go back.
  private func admitUnderRate(_ tag: UInt64) -> Bool {
    guard queue.engine.limits.hasRate else { return true }
    while let first = handedOver.first {
      if let claim = leases[first.tag]?.claim, claim.begunAt == nil {
        if now - first.at > StartLimits.tolerance { return false }
        break
      }
      handedOver.pop()
    }
    handedOver.append((tag, now))
    return true
  }

  private func begin(_ grant: QueueResponse, after saved: ArrivingLease?, for worker: SkillWorker)
    throws(CryptoFault)
  {
    if !grant.control, !admitUnderRate(grant.tag) {
      return queue.engine.giveBack(grant.tag, .unbegun)
    }
    if let reason = admission.missingPolicy(for: grant) { return postpone(grant, because: reason) }
    let request = try opener.open(grant, with: admission.keyring, at: hub.now.wallSeconds)
    if let reason = admission.objection(to: request) { return postpone(grant, because: reason) }
    let head = request.head
    guard head.control || !grant.control else { throw .notAuthentic }
    var result: ResultWriter = ResultWriter(
      PieceChain(key: Secret(head.resultKey), id: grant.id), request.stateKey)
    var resumption: Resumption = Resumption()
    if let saved {
      guard let opened = try? result.resume(from: saved.state, answer: saved.answer) else {
        let reason: String =
          "the worker cannot decrypt the call's saved state, or the answer to its question"
        return queue.engine.giveBack(grant.tag, .reject(reason: reason))
      }
      resumption = opened
    }
    if let answer = admission.ownAnswer(to: request) {
      let outcome: QueueOutcome = answer.isFailure ? .refusal : .unspecified
      return queue.engine.add(
        try result.seal(answer), isLast: true, outcome: outcome, code: answer.failureCode,
        to: grant.tag)
    }
    var attempt = grant.attempt
    let verdict = admission.replays?.begin(
      head, lease: grant.tag, in: lane, attempt: attempt, answers: result.questions,
      at: hub.now.wallSeconds)
    switch verdict {
    case .refused(let reason):
      hub.log.warn(.refusedCall, "a call of \(skill) is refused: \(reason)", at: now)
      return queue.engine.giveBack(grant.tag, .reject(reason: reason))
    case .starts(let counted): attempt = counted
    case nil: break
    }
    let milliseconds = Int64(min(grant.milliseconds, 1 << 40))
    let claim = LeaseClaim(
      grant.tag, in: queue.name, deadline: now + .milliseconds(milliseconds), on: hub.context.loop)
    if !options.isSupervised { _ = claim.begin() }
    let lease = WorkerLease(grant, request, result, claim)
    leases[grant.tag] = lease
    hub.handles.add(lease.handle, .lease(lease), of: worker)
    let affinity = head.affinity.isEmpty ? nil : head.affinity
    let call = CallFacts(
      id: lease.callID, caller: request.caller,
      attempt: max(Int(clamping: attempt) - Int(clamping: result.questions), 1),
      timeout: .milliseconds(milliseconds),
      trace: TraceContext(
        traceparent: head.traceparent, tracestate: head.tracestate, baggage: head.baggage),
      isLastAttempt: lease.isLastAttempt, affinity: head.grouped ? nil : affinity,
      group: head.grouped ? affinity : nil, resumption: resumption, canAsk: lease.saves.canAsk,
      canSave: lease.saves.canSave, worker: hub.address.text, isControl: grant.control)
    hub.handles.emit(worker.handle, .call(lease.handle, call))
    hub.handles.emit(lease.handle, .piece(request.first))
  }
}

extension AgentError {
  static let workerStopping = AgentError(
    .runtime, "cancelled", "the worker is stopping")
}
