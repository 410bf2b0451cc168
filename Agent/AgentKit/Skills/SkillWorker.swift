internal import Base
internal import BaseCrypto
internal import Calls
internal import ChannelMessages
internal import Codec
internal import Credentials
internal import Loop
internal import MLSCrypto

/// The host of a `WorkerEngine`: configures the queue, rotates its key, opens requests and seals results. On the agent's loop.
final class SkillWorker: QueueEnd {
  private unowned let hub: SkillHub
  private let handle: Int64
  private let queue: QueueName
  private let options: ServeOptions
  private let record: RecordDraft
  private let stream: QueueStream
  private var engine: WorkerEngine
  private var keyring: QueueKeyring
  private var config = QueueConfig()
  private var opener: RequestOpener
  /// Only a worker with a credential has one: a plain API key has never required clocks that agree.
  private var replays: ReplayGuard?
  /// By tag.
  private var leases: [UInt64: WorkerLease] = [:]
  /// When the present stream last sent the configuration.
  private var configuredAt: Instant?
  private var isServing = false
  private var isAskingForSecret = false
  /// The end of the time for running calls, once the worker is stopping.
  private var stopsAt: Instant?
  private var isStalled = false
  private var isClosed = false
  /// The time of the relay's last response, or of the worker's start.
  private var heardAt: Instant
  private var health: SkillHealth?
  /// The features that the node lacks, and that the log has named.
  private var missingFeatures: Set<String> = []
  private var now: Instant { hub.now.monotonic }

  init(_ handle: Int64, _ queue: QueueName, _ options: ServeOptions, in hub: SkillHub)
    throws(AgentError)
  {
    try options.check()
    record = try RecordDraft(queue, options)
    if let error = hub.context.settings.credential?.expiry(at: hub.now.wallSeconds) { throw error }
    keyring = try QueueKeyring(
      queue, hub.context.settings, hub.context.secrets, hub.context.trust.roots)
    self.hub = hub
    self.handle = handle
    self.queue = queue
    self.options = options
    replays = hub.context.settings.credential == nil ? nil : ReplayGuard()
    opener = RequestOpener(
      queue, hub.context.trust, requiresAuthentication: hub.context.settings.credential != nil)
    heardAt = hub.now.monotonic
    engine = WorkerEngine(
      queue, id: Random.uint64() | 1, leaseMilliseconds: UInt64(options.lease.wholeMilliseconds),
      slots: options.concurrency)
    stream = QueueStream(hub.context.links)
    stream.end = self
    stream.connect()
  }

  // MARK: the program

  func run(_ command: SkillCommand, for lease: WorkerLease) {
    // The engine ignores all of these for a lost lease.
    switch command {
    case .add(let piece):
      add(piece, outcome: piece.isFailure ? .error : .unspecified, to: lease)
      if !piece.isLast { return }
    case .take: return engine.take(from: lease.tag)
    case .progress(let piece): return report(progress: piece, of: lease)
    case .fail(let piece, _) where lease.claim.withdraw():
      replays?.withdraw(lease.tag)
      add(piece, outcome: .refusal, to: lease)
    case .fail(_, isRetryable: true) where !lease.isLastAttempt:
      engine.giveBack(lease.tag, retry(of: lease, "the handler has failed with a retryable error"))
    case .fail(let piece, _): add(piece, outcome: .error, to: lease)
    case .retry where lease.claim.withdraw(): giveBack(unbegun: lease)
    case .retry(let pause, let counts):
      if !counts { noteUse(of: "retries that use up no attempt") }
      let reason = "the handler has asked for a retry"
      engine.giveBack(lease.tag, retry(of: lease, reason, after: pause, counts: counts))
    default:
      // An unsupervised program does not say whether it has begun, and its END never costs an attempt.
      let isUnbegun = !options.isSupervised || lease.claim.withdraw()
      if isUnbegun { giveBack(unbegun: lease) } else { engine.giveBack(lease.tag, .interrupted) }
      lease.claim.lose()
    }
    forget(lease)
  }

  private func add(_ piece: Piece, outcome: QueueOutcome, to lease: WorkerLease) {
    guard let sealed = try? lease.result.seal(piece) else {
      let reason = "the worker cannot encrypt the result"
      return engine.abort(lease.tag, .retry(reason: reason), code: "mls", reason: reason, at: now)
    }
    engine.add(sealed, isLast: piece.isLast, outcome: outcome, to: lease.tag)
  }

  private func report(progress: Piece, of lease: WorkerLease) {
    guard progress.data.count <= AgentLimits.progressBytes else {
      let text =
        "a progress report of \(queue) is dropped: it exceeds \(AgentLimits.progressBytes) bytes"
      return hub.log.warn(.largeProgress, text, at: now)
    }
    noteUse(of: "progress reports")
    if let sealed = try? lease.result.seal(progress: progress) {
      engine.report(progress: sealed, of: lease.tag)
    }
  }

  /// The relay reads the reason, so it is never the handler's own text.
  private func retry(
    of lease: WorkerLease, _ reason: String, after pause: Duration = .zero, counts: Bool = true
  ) -> WorkerEngine.Parting {
    let backoff = options.retry?.pauseMilliseconds(after: lease.countedAttempts) ?? 0
    let milliseconds = pause > .zero ? UInt64(max(pause.wholeMilliseconds, 1)) : backoff
    return .retry(reason: reason, pauseMilliseconds: milliseconds, counts: counts)
  }

  private func noteUse(of feature: String) {
    guard engine.revision == 0, missingFeatures.insert(feature).inserted else { return }
    hub.context.link.monitor.warn(
      "the node of \(queue) does not support \(feature): upgrade the relay to 0.3.0 or later")
  }

  /// Takes no more calls. Those that still run after `grace` go to other workers.
  func stop(after grace: Duration) {
    stopsAt = min(stopsAt ?? .distantFuture, now + grace.boundedInterval)
    engine.drain(at: now)
    tick()
  }

  private func close(_ error: AgentError?) {
    if exchange(&isClosed, with: true) { return }
    stream.close()
    for lease in leases.values {
      lose(lease, error ?? .workerStopping)
      forget(lease)
    }
    if let error, isServing {
      hub.context.link.monitor.warn("\(queue) is no longer served: \(error)")
    }
    hub.end(handle, error.map { .failed($0) } ?? .stopped)
  }

  // MARK: the end of a lease

  /// Tells the program that the lease is over. A supervised handler that has begun holds its slot until it has ended.
  private func lose(_ lease: WorkerLease, _ error: AgentError) {
    guard lease.lostAt == nil else { return }
    lease.lostAt = now
    lease.claim.lose()
    hub.emit(lease.handle, .failed(error))
    if !options.isSupervised || lease.claim.begunAt == nil { forget(lease) }
  }

  private func forget(_ lease: WorkerLease) {
    leases[lease.tag] = nil
    lease.claim.close()
    engine.endHandler(lease.tag)
    hub.end(lease.handle, nil)
  }

  private func giveBack(unbegun lease: WorkerLease) {
    replays?.withdraw(lease.tag)
    engine.giveBack(lease.tag, .unbegun)
  }

  private func giveBackUnbegun(_ error: AgentError) {
    for lease in leases.values where lease.claim.withdraw() {
      giveBack(unbegun: lease)
      lose(lease, error)
    }
  }

  private func timeOutAttempts(after timeout: Duration) {
    let present = ContinuousClock.now
    for lease in leases.values where lease.lostAt == nil {
      guard let begunAt = lease.claim.begunAt, present - begunAt >= timeout else { continue }
      let reason = "the attempt has exceeded its timeout of \(timeout)"
      hub.context.link.monitor.warn("a handler of \(queue) is cancelled: \(reason)")
      engine.abort(
        lease.tag, retry(of: lease, reason), code: "attempt_timeout", reason: reason, at: now)
    }
  }

  // MARK: health

  private func checkForStall() {
    let limit = min((options.lease / 2).boundedInterval, AgentLimits.stall)
    let wasStalled = exchange(&isStalled, with: hub.checkProgram() >= limit)
    updateSlots()
    guard isStalled, !wasStalled else { return }
    giveBackUnbegun(AgentError(.runtime, "lease_lost", "the program was stalled"))
    hub.log.warn(
      .stall,
      "the worker of \(queue) is stalled: the program takes no events, as its event loop is blocked or has stopped; "
        + "it gets no calls, and those that have not begun go to other workers",
      alsoToStderr: options.logsStallsToStderr, at: now)
  }

  /// A worker of an earlier generation could not open new calls, so it offers no slots.
  private func updateSlots() { engine.setStalled(isStalled || keyring.outdated != nil, at: now) }

  private var isRelaySilent: Bool { now - heardAt >= AgentLimits.silenceWarning }

  /// Whether every slot has a handler that has ignored its cancellation for a whole lease.
  private var areHandlersStuck: Bool {
    leases.count >= options.concurrency
      && leases.values.allSatisfy { now - ($0.lostAt ?? now) >= options.lease.boundedInterval }
  }

  private var condition: (state: SkillHealth.State, reason: String, topic: SkillLog.Topic?) {
    if stopsAt != nil { return (.draining, "the worker is stopping", nil) }
    if isStalled { return (.stalled, "the program takes no events", nil) }
    if let error = keyring.outdated
      ?? hub.context.settings.credential?.expiry(at: hub.now.wallSeconds)
    {
      return (.refused, error.description, .refusal)
    }
    if let error = stream.lastError {
      if error.kind == .auth { return (.refused, error.description, isServing ? .refusal : nil) }
      return (.disconnected, error.description, nil)
    }
    if isRelaySilent { return (.disconnected, "the relay does not answer", .silentRelay) }
    if areHandlersStuck { return (.stalled, "cancelled handlers hold all slots", .stuckHandlers) }
    return isServing ? (.serving, "", nil) : (.starting, "the worker is connecting", nil)
  }

  func updateHealth() {
    let found = condition
    if isClosed || found.state == health?.state && found.reason == health?.reason { return }
    health = SkillHealth(skill: queue.description, state: found.state, reason: found.reason)
    hub.context.health.set(health, of: handle, in: hub)
    if let topic = found.topic {
      hub.log.warn(
        topic, "the worker of \(queue) gets no calls, and keeps trying: \(found.reason)", at: now)
    }
  }

  // MARK: the configuration

  private func receive(_ config: QueueConfig, workers: UInt32) {
    self.config = config
    guard keyring.receive(config) else { return askForSecret(workers: workers) }
    opener.forgetSessions(outside: keyring)
    updateSlots()
    if let error = keyring.outdated { return isServing ? () : close(error) }
    if hub.context.settings.credential != nil, engine.revision == 0, !isServing {
      return close(
        AgentError(
          .runtime, "unimplemented", "the node of \(queue) does not support credentials",
          remedy: "upgrade the relay to 0.3.0 or later"))
    }
    guard configuredAt != nil else { return configure() }
    if !config.keys.isEmpty, !exchange(&isServing, with: true) {
      hub.context.secrets.noteServing(queue, with: keyring.source)
      hub.context.claims.noteServing(queue, as: keyring.signer)
      updateHealth()
      hub.emit(handle, .serving(fingerprint: Member.fingerprint(of: config.identity)))
    }
  }

  /// Judges the callers and the queue's key again, as the program has changed whom it trusts.
  func recheck() {
    opener.forgetVerdicts()
    if keyring.receive(config) { updateSlots() }
  }

  private var needsKey: Bool {
    // A node of revision 0 drops endorsements.
    keyring.needsKey(at: hub.now.wallSeconds, isEndorsementStored: engine.revision ?? 0 > 0)
  }

  private func configure() {
    configuredAt = now
    let key = needsKey ? try? keyring.makeKey(at: hub.now.wallSeconds) : nil
    if key != nil, config.keys.count >= Limits.queueKeys {
      hub.log.warn(
        .unusableKey,
        "\(queue) cannot get a new key while stored calls use \(Limits.queueKeys) keys: purge its dead letters",
        at: now)
    }
    guard
      let listing = try? record.listing(signedBy: keyring.signer, hub.context.settings.credential)
    else { return close(.sealing) }
    engine.listing = listing.encoded()
    engine.configure(
      QueueConfig(
        identity: keyring.identity, keys: key.map { [$0] } ?? [],
        callers: options.callers,
        maxAttempts: UInt32(options.attempts), keepSeconds: UInt32(options.keep.components.seconds),
        idleSeconds: UInt32(clamping: options.idleLife.map { max($0.components.seconds, 1) } ?? 0)))
  }

  private func askForSecret(workers: UInt32) {
    let context = hub.context
    let isTrusted = context.trust.isTrusted(identity: config.identity, of: queue)
    if let obstacle = context.secrets.obstacleToHandOver(of: queue, isIdentityTrusted: isTrusted) {
      return close(context.wrongSecret(of: queue, obstacle))
    }
    guard workers > 0 else {
      return close(context.wrongSecret(of: queue, "no worker runs that could hand it over"))
    }
    if exchange(&isAskingForSecret, with: true) { return }
    hub.askForSecret(of: queue) { [self, identity = config.identity] answer in
      isAskingForSecret = false
      do throws(AgentError) {
        let secret = Secret(try answer.get())
        try keyring.adopt(secret, identity: identity)
        try context.secrets.keep(secret, of: queue, unverified: isTrusted ? nil : identity)
        configuredAt = nil
        receive(config, workers: 0)
        hub.mark(self)
      } catch {
        close(
          context.wrongSecret(of: queue, "a running worker has not handed it over: \(error.text)"))
      }
    }
  }

  // MARK: the stream

  func receiveOpened() {
    configuredAt = nil
    engine.receiveOpened(at: now)
    hub.mark(self)
  }

  func receive(_ response: QueueResponse) {
    heardAt = now
    engine.receive(response, at: now)
    if response.kind == .config {
      receive(response.config ?? QueueConfig(), workers: response.workers)
    } else if response.kind == .stored || response.kind == .ended, !engine.holds(response.tag) {
      replays?.endLease(
        response.tag, isCallOver: response.kind == .stored || response.code == "cancelled")
    }
    // Before a later configuration drops the key of a lease.
    runEvents()
    hub.mark(self)
  }

  func receiveClosed(_ error: AgentError, isFinal: Bool) {
    engine.receiveClosed()
    // Once a worker has served, any refusal can end but that of a revoked API key: a node is repaired, a tenant is resumed, or
    // an issuer renews its token.
    let isRevoked = error.code == "key_revoked" && hub.context.settings.apiKey != nil
    if isFinal, !isServing || isRevoked { close(error) }
  }

  func tick() {
    stream.tick()
    if options.isSupervised { checkForStall() }
    engine.receiveTick(at: now)
    if let timeout = options.attemptTimeout { timeOutAttempts(after: timeout) }
    if let configuredAt, now - configuredAt >= .seconds(1), needsKey { configure() }
    if let stopsAt, now >= stopsAt {
      giveBackUnbegun(.workerStopping)
      engine.releaseAll(at: now)
    }
    updateHealth()
    hub.mark(self)
  }

  // MARK: events

  func flush() {
    if isClosed { return }
    repeat {
      runEvents()
      engine.flush(at: now)
    } while !engine.events.isEmpty
    stream.send(exchange(&engine.channel.outbox, with: []))
    if let stopsAt, engine.isDrained || now > stopsAt + AgentLimits.queueFarewell { close(nil) }
  }

  private func runEvents() {
    for event in exchange(&engine.events, with: []) { run(event) }
  }

  private func run(_ event: WorkerEngine.Event) {
    switch event {
    case .lease(let grant):
      do throws(CryptoFault) { try begin(grant) } catch {
        let reason = "the worker cannot decrypt the request, or its caller is not proved"
        let binding = grant.agent.isEmpty ? "" : " to be \(grant.agent), whose API key it uses"
        engine.giveBack(grant.tag, .reject(reason: reason + binding))
      }
    case .piece(let tag, let sealed):
      guard let lease = leases[tag] else { return }
      guard let piece = try? lease.request.open(sealed.data[...], isLast: sealed.last) else {
        let reason = "the worker cannot decrypt the request"
        return engine.abort(tag, .reject(reason: reason), code: "damaged", reason: reason, at: now)
      }
      hub.emit(lease.handle, .piece(piece))
    case .stored(let tag, let pieces):
      if let lease = leases[tag] { hub.emit(lease.handle, .stored(pieces: pieces)) }
    case .lost(let tag, let code, let reason):
      guard let lease = leases[tag] else { return engine.endHandler(tag) }
      lose(lease, AgentError(.runtime, code, reason))
    }
  }

  private func begin(_ grant: QueueResponse) throws(CryptoFault) {
    let request = try opener.open(grant, with: keyring, at: hub.now.wallSeconds)
    let head = request.head
    if let answer = ownAnswer(to: request) {
      var result = PieceChain(key: Secret(head.resultKey), id: grant.id)
      let outcome: QueueOutcome = answer.isFailure ? .refusal : .unspecified
      return engine.add(try result.seal(answer), isLast: true, outcome: outcome, to: grant.tag)
    }
    guard mayCall(request.caller.tenant) else {
      // In a deployment, another replica may admit the tenant.
      let reason = "the tenant \(request.caller.tenant) is not among this replica's callers"
      hub.log.warn(.refusedCall, "a call of \(queue) is returned: \(reason)", at: now)
      return engine.giveBack(
        grant.tag, .retry(reason: reason, pauseMilliseconds: 1_000, counts: false))
    }
    var attempt = grant.attempt
    switch replays?.begin(head, lease: grant.tag, attempt: attempt, at: hub.now.wallSeconds) {
    case .refused(let reason):
      hub.log.warn(.refusedCall, "a call of \(queue) is refused: \(reason)", at: now)
      return engine.giveBack(grant.tag, .reject(reason: reason))
    case .starts(let counted): attempt = counted
    case nil: break
    }
    let milliseconds = Int64(min(grant.milliseconds, 1 << 40))
    let claim = LeaseClaim(grant.tag, in: queue, deadline: now + .milliseconds(milliseconds))
    if !options.isSupervised { _ = claim.begin() }
    let lease = WorkerLease(grant, request, claim, attempts: Int(config.maxAttempts))
    leases[grant.tag] = lease
    hub.add(lease, of: self)
    let affinity = head.affinity.isEmpty ? nil : head.affinity
    let call = CallFacts(
      id: Text.hex(grant.id), caller: request.caller, attempt: Int(attempt),
      timeout: .milliseconds(milliseconds),
      trace: TraceContext(traceparent: head.traceparent, tracestate: head.tracestate),
      isLastAttempt: lease.isLastAttempt, affinity: head.grouped ? nil : affinity,
      group: head.grouped ? affinity : nil)
    hub.emit(handle, .call(lease.handle, call))
    hub.emit(lease.handle, .piece(request.first))
  }

  /// The answer to a call that no handler gets.
  private func ownAnswer(to request: RequestOpener.Request) -> Piece? {
    let caller = request.caller
    if let refusal = refusal(of: request) {
      hub.log.warn(
        .refusedCall, "a call of \(queue) is refused: \(refusal.debugDescription)", at: now)
      return Piece(failure: refusal, code: "unverified_caller")
    }
    guard request.head.wantsSecret else { return nil }
    hub.context.link.monitor.warn(
      "the secret of \(queue) is handed to the replica with the fingerprint \(caller.fingerprint)")
    return Piece(form: Payload.Kind.bytes.rawValue, data: keyring.secretToHandOver, isLast: true)
  }

  private func refusal(of request: RequestOpener.Request) -> String? {
    let caller = request.caller
    let hasCredential = hub.context.settings.credential != nil
    if request.head.wantsSecret {
      // Only a replica gets the secret: an agent that is trusted as a caller may have any name.
      let isReplica =
        caller.isVerified && request.head.proof.isEmpty && caller.tenant == queue.tenant
        && caller.name == hub.context.settings.identity
      return isReplica && !hasCredential
        ? nil : "the worker does not trust the key of \(caller.name) as a replica"
    }
    if let doubt = request.doubt,
      options.requiresVerified
        || hub.context.secrets.requiresVerifiedCallers && !options.allowsUnverified
    {
      return "the worker does not trust the key of \(caller.name): \(doubt)"
    }
    return nil
  }

  /// Trust in a tenant's root gives that tenant no right to call. Only the relay knows what is exported to peers.
  private func mayCall(_ tenant: String) -> Bool {
    hub.context.settings.credential == nil || tenant == queue.tenant || !isOrgName(tenant)
      || options.callers.contains { $0 == "*" || $0 == tenant }
  }
}

extension AgentError {
  fileprivate static let workerStopping = AgentError(
    .runtime, "cancelled", "the worker is stopping")
}
