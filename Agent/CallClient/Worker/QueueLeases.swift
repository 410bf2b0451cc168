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
  private let childLine: ChildLine
  /// By tag.
  private var leases: [UInt64: WorkerLease] = [:]
  private var arriving: [UInt64: ArrivingLease] = [:]
  /// By tag: the children of the leases whose end the relay has not confirmed.
  private var families: [UInt64: LeaseChildren] = [:]
  /// The tags of the last turns that wait for the cancellation of their children.
  private var cancelling: Set<UInt64> = []
  /// Under a rate: the leases whose handlers may not have begun, the oldest first.
  private var handedOver: Fifo<(tag: UInt64, at: Instant)> = Fifo()
  /// The features that the node lacks, and that the log has named.
  private var missingFeatures: Set<String> = []
  private var orderedLeases: [WorkerLease] { leases.values.sorted { $0.tag < $1.tag } }
  private var skill: QueueName { queue.name.main }
  private var lane: String? { queue.name.lane }
  private var now: Instant { hub.now.monotonic }

  init(
    _ queue: ServedQueue, _ options: ServeOptions, _ admission: CallAdmission, in hub: HubServices,
    _ inquire: @escaping ChildLine.Inquire
  ) {
    childLine = ChildLine(inquire: inquire)
    self.queue = queue
    self.hub = hub
    self.options = options
    self.admission = admission
    opener = RequestOpener(
      queue.name, hub.context.trust, requiresAuthentication: hub.context.settings.credential != nil,
      callers: options.callers)
  }

  var isEmpty: Bool { leases.isEmpty && arriving.isEmpty && cancelling.isEmpty }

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
    case .askForChild(let key, let question): ask(question, forChild: key, lease)
    case .addChild(let order, let handle): return addChild(order, for: handle, to: lease)
    case .retire, .resize: return
    case .releaseBundle: return reviewBundle(of: lease)
    case .take: return queue.engine.take(from: lease.tag)
    case .progress(let piece): return report(progress: piece, of: lease)
    case .fail(let piece, _) where lease.claim.withdraw(), .refuse(let piece):
      admission.replays?.withdraw(lease.tag, in: lane)
      add(piece, outcome: .refusal, to: lease)
    case .fail(_, let isRetryable)
    where (isRetryable || lease.origin.isLastTurn) && !lease.isLastAttempt:
      releaseBundle(of: lease)
      queue.engine.giveBack(
        lease.tag, retry(of: lease, "the handler has failed with a retryable error"))
    case .fail(let piece, _): add(piece, outcome: .error, to: lease)
    case .retry where lease.claim.withdraw(): giveBack(unbegun: lease)
    case .retry(let pause, let counts, let pausesSkill):
      if pausesSkill { noteUse(of: "pausing a skill", { $0.hasLimits }, since: "0.4.0") }
      if !counts { noteUse(of: "retries that use up no attempt", { $0.hasJobs }, since: "0.3.0") }
      let reason = QueueRequest.handlersRetry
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
    var sent: QueuePiece = QueuePiece(data: sealed, last: piece.isLast)
    if piece.isLast, outcome != .refusal {
      lease.children?.hasResult = true
      let needsHook: Bool =
        outcome == .error && (options.hasAbortHook || lease.result.saved.hasAbortHook)
      sent.waivesLastTurn = !needsHook && !lease.hasOpenChildren
    }
    queue.engine.add(sent, outcome: outcome, code: piece.failureCode, to: lease.tag)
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
      sendState(of: lease) { try? $0.seal(state: state, $1) }
    }
  }

  private func ask(_ question: CallQuestion, with state: Payload?, _ lease: WorkerLease) {
    guard beginQuestion(question, with: state, of: lease) else { return }
    sendState(of: lease) { try? $0.seal(question, state: state, $1) }
  }

  /// Returns false if the call fails instead.
  private func beginQuestion(_ question: CallQuestion, with state: Payload?, of lease: WorkerLease)
    -> Bool
  {
    if let error = lease.saves.refusal(of: question, with: state) {
      add(Piece(failure: error), outcome: .error, to: lease)
      return false
    }
    admission.replays?.allowLaterAttempt(of: lease.tag, in: lane)
    if lease.isInSession { queue.engine.channel.setAddress(hub.address.number, of: lease.tag) }
    return true
  }

  /// Sends the result so far, and then the state that `seal` makes of it. `lapse`: of its question, in milliseconds.
  private func sendState(
    of lease: WorkerLease, lapse: UInt32 = 0,
    seal: (inout ResultWriter, StateNotes) -> [QueuePiece]?
  ) {
    sendAddress(for: lease)
    releaseBundle(of: lease)
    let notes: StateNotes = notes(of: lease)
    guard var pieces = seal(&lease.result, notes) else { return abortSealing(of: lease) }
    pieces[pieces.count - 1].asksLastTurn =
      notes.life != 0 && (notes.hasAbortHook || notes.children.contains { $0.stage != .succeeded })
    pieces[pieces.count - 1].lapseMs = lapse
    for piece in pieces {
      lease.bundler.noteOtherPiece()
      lease.saves.noteSent(piece.role, isInterim: piece.isInterim)
      queue.engine.add(piece, to: lease.tag)
    }
  }

  private func notes(of lease: WorkerLease) -> StateNotes {
    var notes: StateNotes = StateNotes()
    notes.version = options.version
    notes.children = lease.children?.records.all ?? []
    notes.life = lease.origin.life
    notes.digest = lease.origin.digest
    notes.deadlineUnix = hub.now.wallSeconds + (lease.claim.deadline - now).wholeSeconds + 1
    notes.hasAbortHook = options.hasAbortHook
    return notes
  }

  // MARK: children

  private func addChild(_ order: ChildOrder, for handle: Int64, to lease: WorkerLease) {
    do throws(AgentError) {
      let child: SavedChild = try lease.origin.child(
        order, of: skill, submitter: submitter())
      try (lease.children ?? adoptChildren(of: lease)).add(child, for: handle)
    } catch {
      return hub.handles.refuse(handle, error)
    }
    noteUse(of: "children that end with a stopped parent", { $0.hasLastTurns }, since: "0.5.0")
    saveChildren(of: lease)
  }

  /// Equal for the workers whose keys name the same jobs.
  private func submitter() throws(AgentError) -> UInt64 {
    try hub.context.secrets.labels(ofJobsOf: SkillAddress(checking: skill.description)).owner
  }

  private func adoptChildren(of lease: WorkerLease) -> LeaseChildren {
    let saved: SavedState = lease.result.saved
    let records: ChildRecords = ChildRecords(
      saved.children, isRetried: lease.origin.isRetried(since: saved))
    let children: LeaseChildren = LeaseChildren(
      records, life: lease.saves.canSave ? lease.origin.life : 0, hub.handles)
    lease.children = children
    families[lease.tag] = children
    return children
  }

  private func saveChildren(of lease: WorkerLease) {
    guard lease.children?.takeDueState() == true else { return }
    sendState(of: lease) { try? $0.sealInterim($1) }
  }

  private func ask(_ asked: Question, forChild key: String, _ lease: WorkerLease) {
    let question: CallQuestion = CallQuestion(value: asked.json, schema: asked.schema ?? "")
    guard beginQuestion(question, with: nil, of: lease) else { return }
    guard let child = lease.children?.ask(asked.id, for: key) else {
      let error: HandlerError = HandlerError("the handler has asked for another call's child")
      return add(Piece(failure: error), outcome: .error, to: lease)
    }
    // The child's queue counts its deadline from a later moment than this worker does.
    let seconds: Int64 =
      min(max(child.deadlineUnix - hub.now.wallSeconds, 0), Limits.queueKeepSeconds) + 2
    sendState(of: lease, lapse: UInt32(seconds * 1_000)) {
      try? $0.seal(ofChild: question, isInterim: $1.life != 0, $1)
    }
  }

  /// The worker that learns of a call's end stops its children at once. The last turn does so again, as this may fail.
  private func endChildren(after response: QueueResponse) {
    guard let children = families.removeValue(forKey: response.tag),
      response.kind == .stored ? children.hasResult : response.code != "lease_lost"
    else { return }
    let ending: [SavedChild] = children.records.all.toCancel(after: response.code)
    childLine.cancel(ending, life: children.life, at: hub.now.wallSeconds) { [self] failure in
      guard let failure, children.life == 0 else { return }
      hub.context.warn("a child of \(skill) goes on until its deadline: \(failure.text)")
    }
  }

  private func beginLastTurn(_ grant: QueueResponse, state: [UInt8], for worker: SkillWorker)
    throws(CryptoFault)
  {
    let turn: LastTurn = try LastTurn(
      grant, state: state, &opener, admission.keyring, at: hub.now.wallSeconds)
    let origin: LeaseOrigin = try LeaseOrigin(turn.grant, turn.request, saved: turn.saved)
    cancelling.insert(grant.tag)
    childLine.cancel(turn.childrenToCancel, life: grant.life, at: hub.now.wallSeconds) {
      [self] failure in
      guard cancelling.remove(grant.tag) != nil else { return }
      worker.wake()
      if let failure {
        let text: String =
          "cannot cancel a child of \(skill): \(failure.text) (call id: \(origin.callID))"
        hub.log.warn(.refusedCall, text, at: now)
      }
      let step: LastTurn.Step = turn.step(
        after: failure, submitter: turn.saved.children.isEmpty ? nil : try? submitter(),
        hasHook: options.hasAbortHook,
        at: hub.now.wallSeconds)
      switch step {
      case .finish: queue.engine.add([], isLast: true, to: grant.tag)
      case .giveBack(let parting): queue.engine.giveBack(grant.tag, parting)
      case .runHook(let code):
        // Under the call's own key, the relay could pass the hook's result off as the call's.
        let chain: PieceChain = PieceChain(key: Secret(hub.random.bytes(16)), id: grant.id)
        handOver(
          turn.grant, turn.request, ResultWriter(chain, turn.request.stateKey), origin,
          Resumption(turn.saved), attempt: grant.attempt, abortCode: code, to: worker)
      }
    }
  }

  // MARK: the end of a lease

  /// Tells the program that the lease is over. A supervised handler that has begun holds its slot until it has ended.
  private func lose(_ lease: WorkerLease, _ error: AgentError) {
    guard lease.lostAt == nil else { return }
    lease.lostAt = now
    lease.claim.lose()
    lease.children?.endLease()
    hub.handles.emit(lease.handle, .failed(error.ofCall(lease.callID)))
    if !options.isSupervised || lease.claim.begunAt == nil { forget(lease) }
  }

  private func forget(_ lease: WorkerLease) {
    leases[lease.tag] = nil
    lease.claim.close()
    lease.children?.endLease()
    queue.engine.endHandler(lease.tag)
    hub.handles.end(lease.handle, nil)
  }

  private func giveBack(unbegun lease: WorkerLease) {
    admission.replays?.withdraw(lease.tag, in: lane)
    queue.engine.giveBack(lease.tag, .unbegun)
  }

  func giveBackUnbegun(_ error: AgentError) {
    let early: [UInt64] =
      Array(exchange(&arriving, with: [:]).keys) + exchange(&cancelling, with: [])
    for tag in early.sorted() { queue.engine.giveBack(tag, .unbegun) }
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
    cancelling = []
    for lease in orderedLeases {
      lose(lease, error)
      forget(lease)
    }
  }

  // MARK: events

  /// Follows the engine's `receive`.
  func note(_ response: QueueResponse) {
    if response.keyed { leases[response.tag]?.bundler.noteReaders(in: response) }
    if response.kind == .stored || response.kind == .ended, !queue.holds(response.tag) {
      let unanswered: ReplayGuard.Ending = response.code == "cancelled" ? .cancelled : .returned
      admission.replays?.endLease(
        response.tag, in: lane, response.kind == .stored ? .answered : unanswered)
      if !families.isEmpty { endChildren(after: response) }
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
      guard lease.saves.takeStoredInterim() else { return }
      lease.children?.noteStoredState()
      saveChildren(of: lease)
    case .lost(let tag, let code, let reason):
      arriving[tag] = nil
      cancelling.remove(tag)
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
    guard grant.lastTurn.isEmpty else {
      return try beginLastTurn(grant, state: saved?.state ?? [], for: worker)
    }
    if let reason = admission.missingPolicy(for: grant) { return postpone(grant, because: reason) }
    let request = try opener.open(grant, with: admission.keyring, at: hub.now.wallSeconds)
    if let reason = admission.objection(to: request) { return postpone(grant, because: reason) }
    guard request.head.control || !grant.control else { throw .notAuthentic }
    var result: ResultWriter = ResultWriter(
      PieceChain(key: Secret(request.head.resultKey), id: grant.id), request.stateKey)
    var resumption: Resumption = Resumption()
    if let saved {
      guard
        let opened = try? result.resume(from: saved.state, answer: saved.answer, label: grant.label)
      else {
        let reason: String =
          "the worker cannot decrypt the call's saved state, or the answer to its question"
        return queue.engine.giveBack(grant.tag, .reject(reason: reason))
      }
      resumption = opened
    }
    let origin: LeaseOrigin = try LeaseOrigin(grant, request, saved: result.saved)
    if result.saved.hasAbortHook, resumption.state != nil, origin.isRetried(since: result.saved) {
      let reason: String =
        "the skill's abort hook has undone the call's saved state, so its caller has to submit it again"
      return queue.engine.giveBack(grant.tag, .reject(reason: reason))
    }
    if let answer = admission.ownAnswer(to: request) {
      let outcome: QueueOutcome = answer.isFailure ? .refusal : .unspecified
      return queue.engine.add(
        try result.seal(answer), isLast: true, outcome: outcome, code: answer.failureCode,
        to: grant.tag)
    }
    var attempt = grant.attempt
    let verdict = admission.replays?.begin(
      request.head, lease: grant.tag, in: lane, attempt: attempt, answers: result.questions,
      at: hub.now.wallSeconds)
    switch verdict {
    case .refused(let reason):
      hub.log.warn(.refusedCall, "a call of \(skill) is refused: \(reason)", at: now)
      return queue.engine.giveBack(grant.tag, .reject(reason: reason))
    case .starts(let counted): attempt = counted
    case nil: break
    }
    handOver(grant, request, result, origin, resumption, attempt: attempt, to: worker)
  }

  /// Gives a lease to the program. A last turn has no request.
  private func handOver(
    _ grant: QueueResponse, _ request: RequestOpener.Request, _ result: consuming ResultWriter,
    _ origin: LeaseOrigin, _ resumption: Resumption, attempt: UInt32, abortCode: String? = nil,
    to worker: SkillWorker
  ) {
    let milliseconds = Int64(min(grant.milliseconds, 1 << 40))
    let claim = LeaseClaim(
      grant.tag, in: queue.name, deadline: now + .milliseconds(milliseconds),
      depth: request.head.depth,
      on: hub.context.loop)
    if !options.isSupervised { _ = claim.begin() }
    let lease = WorkerLease(grant, request, result, origin, claim)
    leases[grant.tag] = lease
    hub.handles.add(lease.handle, .lease(lease), of: worker)
    let affinity = request.head.affinity.isEmpty ? nil : request.head.affinity
    let isGrouped: Bool = request.head.grouped
    let call = CallFacts(
      id: lease.callID, caller: request.caller,
      attempt: max(Int(clamping: attempt) - Int(clamping: lease.result.questions), 1),
      timeout: .milliseconds(milliseconds),
      trace: TraceContext(
        traceparent: request.head.traceparent, tracestate: request.head.tracestate,
        baggage: request.head.baggage),
      isLastAttempt: lease.isLastAttempt, affinity: isGrouped ? nil : affinity,
      group: isGrouped ? affinity : nil, resumption: resumption, canAsk: lease.saves.canAsk,
      canSave: lease.saves.canSave, worker: hub.address.text, isControl: grant.control,
      abortCode: abortCode)
    hub.handles.emit(worker.handle, .call(lease.handle, call))
    let first: Piece = origin.isLastTurn ? Piece(form: 0, data: [], isLast: true) : request.first
    hub.handles.emit(lease.handle, .piece(first))
    guard !lease.result.saved.children.isEmpty else { return }
    adoptChildren(of: lease).forwardAnswers(over: childLine, wait: .milliseconds(milliseconds))
  }
}

extension AgentError {
  static let workerStopping = AgentError(
    .runtime, "cancelled", "the worker is stopping")
}
