import AgentBase
import Base
import BaseCrypto
import CallCrypto
import Calls
import ChannelMessages
import Codec

/// The host of a `CallDispatcher`: keeps its streams, seals requests and opens results. On the agent's loop.
/// SAFETY: other threads only post to the loop.
final class SkillCaller: HubMember, @unchecked Sendable {
  var seat = HubTurns.Seat()
  private let onClose: () -> Void
  private let hub: HubServices
  let skill: SkillAddress
  /// The skill without the name of the agent's own cluster, so that both spellings have one pin and the same ids. Valid once
  /// a stream has opened.
  private var resolved: SkillAddress
  private var isResolved: Bool
  private var dispatcher: CallDispatcher
  private var streams: [CallerStream] = []
  /// By tag.
  private var calls: [UInt64: OutgoingCall] = [:]
  /// The handles of the open probes.
  private var probes: Set<Int64> = []
  private var sessions: SessionSource
  /// Made for the first job, and again after a change of the credential.
  private var madeLabels: JobLabels?
  private var usedAt: Instant
  private var isClosed = false
  /// Since when the program has waited without a response of the relay; nil: that is logged.
  private var silentSince: Instant?
  /// When a call first found the skill without a key, and since when calls wait for a usable key.
  private var unservedSince: Instant?
  private var keylessSince: Instant?
  private var hasWarnedOfSkill = false
  /// The agent's policy is fresh enough to say whether the skill's tenant has a root.
  private var isRootKnown: Bool = false
  private var now: Instant { hub.now.monotonic }
  private var lastError: AgentError? { streams.compactMap { $0.stream.lastError }.first }

  init(_ skill: SkillAddress, in hub: HubServices, onClose: @escaping () -> Void) {
    self.onClose = onClose
    self.hub = hub
    self.skill = skill
    resolved = skill
    resolved.cluster = nil
    isResolved = skill.cluster == nil
    usedAt = hub.now.monotonic
    silentSince = usedAt
    dispatcher = CallDispatcher(
      skill.queue, id: hub.context.loop.random() | 1, share: hub.context.share)
    sessions = SessionSource(to: skill, hub.context.settings, hub.context.trust, hub.context.signer)
  }

  // MARK: the program

  func begin(_ handle: Int64, _ order: CallOrder) throws(AgentError) {
    let tag = hub.context.loop.random() | 1
    let call = OutgoingCall(handle, order, hub.random, among: try siblings(of: order), at: now)
    if let answer = order.answer, order.options.idempotencyKey == nil {
      guard let open = openCall(answer.call), call.identify(as: open)
      else { throw failure("question_closed", "the call has ended", of: call) }
    }
    if call.isTimeoutShortened {
      let text: String =
        "the timeout of a call of \(skill) is shortened: a call lasts at most 7 days, with its delay"
      hub.log.warn(.shortenedTimeout, text, at: now)
    }
    if let parent = call.parent, order.options.idempotencyKey == nil {
      let isLive = parent.addListener(tag) { [self, loop = hub.context.loop] in
        loop.post { self.cancelNested(tag) }
      }
      guard isLive else { throw .parentLost }
    }
    call.siblings?.watch(tag, order, deadlineUnix: unixSeconds(at: call.deadline)) {
      [self, loop = hub.context.loop] in loop.post { self.cancelNested(tag) }
    }
    if order.purpose.cancels, let key = call.key { withdraw(key: key) }
    noteUse()
    calls[tag] = call
    hub.handles.add(handle, .call(tag), of: self)
    dispatcher.begin(
      tag, call.scope(in: skill.queue), deadline: call.deadline, wait: call.wait, at: usedAt)
    answerOffers()
  }

  /// Returns the children of the order's handler, if the order submits or follows one of them.
  private func siblings(of order: CallOrder) throws(AgentError) -> LeaseChildren? {
    guard order.isChild || order.purpose == .follow, let key = order.options.idempotencyKey else {
      return nil
    }
    if let children = hub.handles.lease(order.parent)?.children, children.has(key) {
      return children
    }
    if order.purpose == .start { throw .parentLost }
    return nil
  }

  private func unixSeconds(at time: Instant) -> Int64 {
    hub.now.wallSeconds + (min(time, now + .seconds(Limits.queueKeepSeconds)) - now).wholeSeconds
  }

  private func labels() throws(AgentError) -> JobLabels {
    if let madeLabels { return madeLabels }
    let made: JobLabels = try hub.context.secrets.labels(ofJobsOf: resolved)
    madeLabels = made
    return made
  }

  private func openCall(_ handle: Int64) -> OutgoingCall? {
    if case .call(let tag)? = hub.handles.subject(of: handle) { calls[tag] } else { nil }
  }

  private func noteUse() {
    usedAt = now
    if calls.isEmpty, probes.isEmpty { silentSince = usedAt }
  }

  private func cancelNested(_ tag: UInt64) {
    guard calls[tag] != nil else { return }
    abandon(tag, .parentLost)
    wake()
  }

  func run(_ command: SkillCommand, for subject: HandleTable.Subject) {
    guard case .call(let tag) = subject else { return }
    switch command {
    case .add(let piece, _): add(piece, to: tag)
    case .take: take(from: tag)
    default: abandon(tag, nil)
    }
  }

  private func add(_ piece: Piece, to tag: UInt64) {
    guard let call = calls[tag], call.order.purpose == .start else { return }
    guard call.wasSubmitted, !dispatcher.isWaiting(tag) else { return call.unsealed.append(piece) }
    let window = hub.context.settings.replayWindow
    guard let sealed = call.seal(piece, replayWindow: window, at: hub.now) else {
      return abandon(tag, .sealing)
    }
    let mayMove = dispatcher.add(sealed, isLast: piece.isLast, digest: call.digest, to: tag)
    if mayMove { call.unsealed.append(piece) } else { call.unsealed = [] }
  }

  private func take(from tag: UInt64) {
    if calls[tag]?.result?.take() == true { dispatcher.take(from: tag, at: now) }
  }

  /// `error` nil: the program has given the call up.
  private func abandon(_ tag: UInt64, _ error: AgentError?) {
    dispatcher.abandon(tag)
    var error = error
    // The key may be a random one, which the program has no other way to learn.
    if error?.code == "timeout", let order = calls[tag]?.order, order.mode == .submit,
      calls[tag]?.wasSubmitted == true, let key = order.options.idempotencyKey
    {
      error?.remedy = "submit again, or cancel, with the key \(key)"
    }
    end(tag, error.map { .failed($0) })
  }

  private func end(_ tag: UInt64, _ event: SkillEvent?) {
    guard let call = calls.removeValue(forKey: tag) else { return }
    call.parent?.removeListener(tag)
    call.siblings?.endWatch(tag, after: event)
    // A restored queue may have lost the answer, and then asks the same question again.
    if let answer = call.order.answer, let open = openCall(answer.call),
      open.question == answer.question
    {
      open.question = nil
    }
    guard case .failed(let error)? = event else { return hub.handles.end(call.handle, event) }
    hub.handles.end(call.handle, .failed(error.ofCall(shownID(of: call))))
  }

  /// Returns nil if the id cannot be derived from the call's idempotency key, as before the skill's cluster is known.
  private func id(of call: OutgoingCall) -> [UInt8]? {
    guard isResolved || call.order.options.idempotencyKey == nil, call.order.purpose != .list
    else { return nil }
    return try? call.identify(to: resolved, hub.context).id
  }

  private func shownID(of call: OutgoingCall) -> String? {
    id(of: call).map { CallID.text($0, laterDigest: call.laterDigest) }
  }

  private func open(question sealed: [UInt8], of call: OutgoingCall) throws(AgentError) -> Question
  {
    let question: Question = try call.result.open(question: sealed)
    return Question(
      id: question.id, callID: shownID(of: call) ?? question.callID, json: question.json,
      schema: question.schema)
  }

  /// Fails the calls with this key that no queue has yet: they would follow their own cancellation. Questions stay, as
  /// only the queue knows whether the call has ended before.
  private func withdraw(key: IdempotencyKey) {
    for tag in dispatcher.waiting
    where calls[tag]?.order.purpose == .start && calls[tag]?.key == key {
      abandon(tag, failure("cancelled", "the caller has cancelled the call"))
    }
  }

  func cancel(key: String) throws(AgentError) {
    withdraw(key: IdempotencyKey(key))
    // Before the stream opens, either may be the one.
    for name in skill == resolved ? [skill] : [skill, resolved] {
      dispatcher.cancel(try hub.context.secrets.keys(ofCallTo: name, key: key).id, at: now)
    }
  }

  /// Answers the handle with `queue`, once the main queue has taken all that was sent before.
  func probe(_ handle: Int64, timeout: Duration) {
    noteUse()
    probes.insert(handle)
    hub.handles.add(handle, .whole, of: self)
    dispatcher.probe(handle, deadline: now + timeout.boundedInterval, at: now)
  }

  /// Gives up all calls, and ends the handle once their queues have heard of it.
  func leave(_ handle: Int64) {
    noteUse()
    for tag in calls.keys.sorted() { abandon(tag, .agentClosed) }
    probes.insert(handle)
    hub.handles.add(handle, .whole, of: self)
    dispatcher.drain(handle, deadline: now + AgentLimits.queueFarewell, at: now)
  }

  /// Checks the queues' keys again, as the program has changed whom it trusts.
  func recheck() {
    sessions.forget()
    madeLabels = nil
    isRootKnown = false
    for stream in streams { stream.keyCheck.restart() }
    dispatcher.recheckKeys()
    wake()
  }

  // MARK: submissions

  /// Submits the calls, and makes the inquiries, that a queue is ready for.
  private func answerOffers() {
    while let offer = dispatcher.nextOffer(at: now) {
      do throws(AgentError) { try answer(offer) } catch { abandon(offer.tag, error) }
    }
  }

  private func answer(_ offer: CallDispatcher.Offer) throws(AgentError) {
    guard let call = calls[offer.tag], let stream = stream(offer.stream) else { throw .closed }
    if let error = hub.context.policies.revocation { throw error }
    if call.order.purpose != .start { return try inquire(offer, about: call) }
    if let reason = awaitedPolicy() { return dispatcher.refuseKey(of: offer, reason: reason) }
    let session = try sessions.session(
      to: offer.config, of: resolved, isLane: stream.isLane, &stream.keyCheck, at: hub.now)
    guard let session else {
      return dispatcher.refuseKey(of: offer, reason: stream.keyCheck.obstacle?.text ?? "")
    }
    let plan = try call.prepare(
      offer.tag, for: resolved, lane: offer.lane, in: session,
      labels: call.order.options.idempotencyKey == nil ? nil : labels(), hub.context)
    dispatcher.submit(offer, plan, at: now)
    for piece in exchange(&call.unsealed, with: []) { add(piece, to: offer.tag) }
  }

  private func inquire(_ offer: CallDispatcher.Offer, about call: OutgoingCall) throws(AgentError) {
    let order: CallOrder = call.order
    if let selection = order.selection {
      var user: UInt64 = 0
      if let name = order.options.user {
        user = try hub.context.secrets.hash(user: name, for: resolved)
      }
      return dispatcher.inquire(
        offer, .list(selection.query(owner: try labels().owner, user: user)))
    }
    let id: [UInt8] = try call.identify(to: resolved, hub.context).id
    if let answer = order.answer {
      // The user of an open call answers its questions.
      let user: String? = answer.user ?? openCall(answer.call)?.order.options.user
      let (sealed, label) = try call.result.seal(answer: answer.json, by: user, to: answer.question)
      dispatcher.inquire(offer, .answer(id: id, sealed: sealed, label: label))
    } else if let after = order.after {
      let cursor: ResultCursor = try call.result.resume(after: after)
      dispatcher.follow(offer, id: id, from: (cursor.lease, cursor.index))
    } else if order.purpose == .follow {
      dispatcher.follow(offer, id: id)
    } else if order.purpose == .cancel {
      let sponsor: UInt64 = try call.sponsor(life: order.endedLife, for: resolved, hub.context)
      dispatcher.inquire(offer, .cancel(id: id, sponsor: sponsor))
    } else {
      dispatcher.inquire(offer, order.purpose == .erase ? .erase(id: id) : .status(id: id))
    }
  }

  /// Returns why calls wait for the agent's own policy.
  private func awaitedPolicy() -> String? {
    if let obstacle = hub.context.policies.obstacle {
      return "\(obstacle.text) (\(obstacle.remedy))"
    }
    isRootKnown = isRootKnown || !hub.context.policies.awaitsRoot(of: skill)
    return isRootKnown
      ? nil : "the agent waits for its policy, which may name the root of \(skill.tenant)"
  }

  // MARK: the streams

  private func stream(_ id: CallDispatcher.StreamID) -> CallerStream? {
    streams.first { $0.id == id }
  }

  func receiveOpened(_ stream: CallerStream) {
    resolved.cluster = stream.stream.peer
    isResolved = true
    dispatcher.receiveOpened(stream.id)
    flush()
    wake()
  }

  func receive(_ response: QueueResponse, on stream: CallerStream) {
    if response.kind != .nearest, response.kind != .unspecified { silentSince = now }
    // A call with a key never moves, so the queue has its own tag.
    if response.isLaterRequest { calls[response.tag]?.laterDigest = response.digest }
    dispatcher.receive(response, on: stream.id, at: now)
    if response.kind == .config { answerOffers() }
    wake()
  }

  func receiveClosed(_ stream: CallerStream, _ error: AgentError, isFinal: Bool) {
    dispatcher.receiveClosed(stream.id, at: now)
    wake()
    guard isFinal else { return }
    if !stream.isLane {
      flush()
      guard calls.keys.contains(where: dispatcher.isInLane) else { return close(error) }
      for tag in calls.keys.sorted() where !dispatcher.isInLane(tag) { abandon(tag, error) }
      for handle in probes.sorted() { endProbe(handle, .failed(error)) }
    }
    dispatcher.receiveRefusal(of: stream.id, at: now)
    flush()
  }

  func close(_ error: AgentError) {
    if isClosed { return }
    flush()
    isClosed = true
    for stream in exchange(&streams, with: []) { stream.stream.close() }
    for tag in calls.keys.sorted() { end(tag, .failed(error)) }
    for handle in probes.sorted() { endProbe(handle, .failed(error)) }
    hub.turns.remove(self)
    onClose()
  }

  func wake() { hub.turns.mark(self) }

  var sleepsUntil: Instant? {
    guard calls.isEmpty, probes.isEmpty, !dispatcher.needsTicks,
      !streams.contains(where: { $0.stream.needsTicks })
    else { return nil }
    return hub.now.wall + (usedAt + AgentLimits.idleQueue - now)
  }

  func tick() {
    for stream in streams { stream.tick() }
    if calls.isEmpty, probes.isEmpty {
      silentSince = now
      if dispatcher.isIdle, now - usedAt > AgentLimits.idleQueue { return close(.closed) }
    }
    warnOfWaiting()
    let unsent = dispatcher.unsent.compactMap { calls[$0].flatMap(id(of:)) }
    dispatcher.report(unsent: unsent)
    dispatcher.hasBypass = streams.contains { $0.stream.hasBypass }
    dispatcher.receiveTick(at: now)
    wake()
  }

  private func warnOfWaiting() {
    let obstacle = dispatcher.obstacle
    let keyless = keylessSince.take() ?? now
    if case .unusableKey(let reason) = obstacle, isRootKnown {
      keylessSince = keyless
      // A new key reaches the main queue and the lanes at different times.
      if !dispatcher.usesLanes || now - keyless >= AgentLimits.unservedWarning {
        hub.log.warn(.unusableKey, "calls wait for a new queue key: \(reason)", at: now)
      }
    } else if obstacle == .unserved, !hasWarnedOfSkill {
      let since = unservedSince ?? now
      unservedSince = since
      if now - since >= AgentLimits.unservedWarning {
        hasWarnedOfSkill = true
        hub.context.warn(
          "calls wait for the first worker of \(skill): is the skill's name right?")
      }
    }
    if let since = silentSince, now - since >= AgentLimits.silenceWarning {
      silentSince = nil
      let cause = lastError.map { ": \($0.text)" } ?? ""
      hub.log.warn(
        .silentRelay, "calls of \(skill) wait: the relay does not answer\(cause)", at: now)
    }
  }

  // MARK: events

  func flush() {
    if isClosed { return }
    answerOffers()
    while case let events = dispatcher.takeEvents(), !events.isEmpty {
      for event in events {
        guard let call = calls[event.tag] else { continue }
        do throws(AgentError) { try run(event, of: call) } catch { abandon(event.tag, error) }
      }
    }
    dispatcher.flush(at: now)
    for effect in exchange(&dispatcher.effects, with: []) where !isClosed { run(effect) }
  }

  private func run(_ effect: CallDispatcher.Effect) {
    switch effect {
    case .open(let id, let name):
      let stream = QueueStream(
        hub.context.sessions, at: skill.cluster, to: name, warn: hub.warnOfOwner)
      streams.append(CallerStream(id, isLane: name.lane != nil, stream, of: self))
    case .close(let id):
      stream(id)?.stream.close()
      streams.removeAll { $0.id == id }
    case .send(let id, let requests): stream(id)?.stream.send(requests)
    case .probed(let handle, let exists, let workers, let addresses):
      endProbe(handle, .queue(exists: exists, workers: workers, addresses: addresses))
    case .probeTimedOut(let handle):
      endProbe(handle, .failed(failure("deadline_exceeded", "the relay has not answered")))
    }
  }

  private func endProbe(_ handle: Int64, _ event: SkillEvent) {
    if probes.remove(handle) != nil { hub.handles.end(handle, event) }
  }

  private func run(_ event: CallerEngine.Event, of call: OutgoingCall) throws(AgentError) {
    switch event {
    case .stored(_, let pieces): hub.handles.emit(call.handle, .stored(pieces: pieces))
    case .accepted(let tag):
      call.siblings?.note(.stored, of: tag)
      guard call.order.mode == .submit else { return }
      hub.handles.emit(call.handle, .accepted(callID: shownID(of: call) ?? ""))
      abandon(tag, nil)
    case .failed(_, let code, let reason, let detail):
      throw failure(AgentError.code(fromRelay: code), reason, of: call).with(detail)
    case .status(let tag, let response):
      var status: CallStatus = CallStatus(
        response, id: shownID(of: call) ?? "",
        progress: call.result.open(progress: response.progress))
      if response.stage == .asking {
        status.question = try open(question: response.piece?.data ?? [], of: call)
      }
      end(tag, .status(status))
    case .cancelled(let tag, let wasFound): end(tag, .cancelled(wasFound: wasFound))
    case .jobs(let tag, let bytes): end(tag, try open(jobs: bytes, of: call.order.options.user))
    case .result(_, let lease):
      if call.result.noteResult(named: lease) { hub.handles.emit(call.handle, .restart) }
    case .question(_, let sealed):
      let question: Question = try open(question: sealed, of: call)
      guard exchange(&call.question, with: question.id) != question.id else { return }
      hub.handles.emit(call.handle, .question(question))
    case .piece(let tag, let sealed): try deliver(sealed, to: call, tag)
    }
  }

  /// A job of a generation that the credential lacks is left out, as its result could not be read either.
  private func open(jobs bytes: [UInt8], of user: String?) throws(AgentError) -> SkillEvent {
    guard let page = try? QueueJobs(decoding: bytes) else {
      throw AgentError(.runtime, "damaged", "the relay's list of the jobs of \(skill) is malformed")
    }
    let labels: JobLabels = try labels()
    let jobs: [ListedJob] = page.jobs.compactMap { job in
      // The relay must not put a job into another user's list.
      guard let label = labels.open(job), isSameText(user ?? label.user, label.user) else {
        return nil
      }
      return ListedJob(
        key: label.key, user: label.isPerUser ? label.user : nil,
        createdUnixMilliseconds: job.createdUnixMs)
    }
    return .jobs(jobs, nextPageToken: page.cursor.isEmpty ? nil : Text.hex(page.cursor))
  }

  private func deliver(_ sealed: QueuePiece, to call: OutgoingCall, _ tag: UInt64)
    throws(AgentError)
  {
    let opened: ResultReader.Opened = try call.result.open(sealed)
    if opened.restarts { hub.handles.emit(call.handle, .restart) }
    if let worker = opened.worker { hub.handles.emit(call.handle, .worker(worker.text)) }
    guard let first = opened.pieces.first else { return dispatcher.take(from: tag, at: now) }
    if first.isFailure { throw AgentError(failure: first.data, of: skill) }
    for (offset, piece) in opened.pieces.enumerated() {
      let newID = exchange(&call.hasDelivered, with: true) ? nil : shownID(of: call)
      let cursor: String? = offset < opened.cursors.count ? opened.cursors[offset] : nil
      hub.handles.emit(
        call.handle, .piece(piece, callID: newID, cursor: cursor))
    }
    guard sealed.last else { return }
    call.siblings?.note(.succeeded, of: tag)
    abandon(tag, nil)
  }

  private func failure(_ code: String, _ reason: String, of call: OutgoingCall? = nil) -> AgentError
  {
    let subject: String =
      switch call?.order.purpose {
      case .answer: "the answer to"
      case .list: "the list of the jobs of"
      default: "the call of"
      }
    let text = "\(subject) \(skill) has failed: \(reason)"
    if code == "token_expired", hub.context.settings.current != nil {
      return AgentError(
        .auth, "credential_expired", text, remedy: "run `posthouse credential renew`")
    }
    guard code == "deadline_exceeded" else {
      return AgentError(code == "forbidden" ? .auth : .runtime, code, text)
    }
    return AgentError(
      .transport, "timeout", text + (lastError.map { "; last error: \($0.text)" } ?? ""))
  }
}

extension AgentError {

  fileprivate func with(_ detail: CallerEngine.FailureDetail?) -> AgentError {
    var error = self
    switch detail {
    case .callerLapsed: error.reason = .callerLapsed
    case .unstarted: error.reason = .callUnstarted
    case .unsent: error.reason = .callUnsent
    case .retryAfter(let time): error.retryAfter = .nanoseconds(time.nanoseconds)
    case nil: break
    }
    return error
  }
}
