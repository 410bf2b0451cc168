import AgentBase
import Base
import BaseCrypto
import CallCrypto
import CallRules
import Calls
import ChannelMessages
import Codec
import Credentials
import MLSCrypto

/// The host of `WorkerQueues`: keeps its streams, configures the main queue, rotates its key, and reports the worker's health. On
/// the agent's loop.
final class SkillWorker: HubMember, QueueEnd {
  /// The things that only the hub can do for a worker.
  struct Hooks {
    /// Asks the queue's running workers for its secret.
    var askForSecret: (@escaping (Result<[UInt8], AgentError>) -> Void) -> Void
    var inquire: ChildLine.Inquire
    var onClose: () -> Void
  }

  var seat = HubTurns.Seat()
  private let hooks: Hooks
  private let hub: HubServices
  let handle: Int64
  private let queue: QueueName
  private let options: ServeOptions
  private let record: RecordDraft
  /// The identity that has signed the engine's listing.
  private var listedAs: [UInt8]?
  private let admission: CallAdmission
  private var queues: WorkerQueues
  /// The main queue's stream, calls and last configuration.
  private let stream: QueueStream
  private let main: QueueLeases
  private var config: QueueConfig?
  private var lanes: [WorkerLane] = []
  /// When the present stream last sent the configuration.
  private var configuredAt: Instant?
  /// The present stream's configuration waits for the tenant's policy.
  private var owesConfiguration: Bool = false
  private var isServing = false
  private var isAskingForSecret = false
  /// Set while the request for the secret waits for an overloaded queue.
  private var asksAgainAt: Instant?
  /// The end of the time for running calls, once the worker is stopping.
  private var stopsAt: Instant?
  private var isStalled = false
  /// Set while the credential has expired, or no longer covers the skill.
  private var expiry: AgentError?
  /// `expiry` has come or gone since the last tick.
  private var hasExpiryChanged = false
  /// Set while the tenant's policy is below its floor.
  private var policyObstacle: AgentError?
  private var isClosed = false
  private var health: SkillHealth?
  private var keyring: QueueKeyring { admission.keyring }
  private var allLeases: [QueueLeases] { [main] + lanes.map { $0.leases } }
  private var now: Instant { hub.now.monotonic }

  init(
    _ handle: Int64, _ queue: QueueName, _ options: ServeOptions, in hub: HubServices,
    _ hooks: Hooks
  )
    throws(AgentError)
  {
    try options.check()
    record = try RecordDraft(queue, options)
    if let error = hub.context.settings.credential?.expiry(at: hub.now.wallSeconds) { throw error }
    admission = try CallAdmission(queue, options, in: hub)
    self.hub = hub
    self.handle = handle
    self.queue = queue
    self.options = options
    self.hooks = hooks
    // The relay gets no part of an unlisted skill's record.
    let label = WorkerLabel(
      name: hub.context.settings.workerName, skillVersion: options.isListed ? options.version : "",
      backend: hub.context.settings.backend)
    queues = WorkerQueues(
      queue, id: hub.context.loop.random() | 1,
      leaseMilliseconds: UInt64(options.lease.wholeMilliseconds),
      isLeaseDefault: options.isLeaseDefault,
      slots: options.concurrency, label: label, address: hub.address.number,
      controlSlots: options.controlSlots)
    main = QueueLeases(queues.main, options, admission, in: hub, hooks.inquire)
    stream = QueueStream(
      hub.context.sessions, to: queue, heartbeat: queues.heartbeatPause, warn: hub.warnOfOwner)
    stream.open(for: self)
  }

  /// `lane` nil: the main queue.
  private func leases(in lane: String?) -> QueueLeases? {
    lane == nil ? main : lanes.first { $0.leases.queue.name.lane == lane }?.leases
  }

  // MARK: the program

  func run(_ command: SkillCommand, for subject: HandleTable.Subject) {
    if case .lease(let lease) = subject {
      if case .retry(let time, _, pausesSkill: true) = command { pauseSkill(for: time) }
      leases(in: lease.claim.queue.lane)?.run(command, for: lease)
    } else if case .end(let grace) = command {
      stop(after: grace)
    } else if case .resize(let concurrency) = command {
      queues.resize(to: concurrency)
    } else if case .retire = command {
      queues.retire(at: now)
    }
  }

  private func pauseSkill(for time: Duration) {
    guard time > .zero else {
      let text = "\(queue) is not paused: a retry that pauses its skill requires a time"
      return hub.log.warn(.pauseWithoutTime, text, at: now)
    }
    queues.throttle(for: min(time.boundedInterval, .seconds(Limits.queueThrottleSeconds)), at: now)
  }

  /// Takes no more calls. Those that still run after `grace` go to other workers.
  func stop(after grace: Duration) {
    stopsAt = min(stopsAt ?? .distantFuture, now + grace.boundedInterval)
    queues.drain(at: now)
    tick()
  }

  private func close(_ error: AgentError?) {
    if exchange(&isClosed, with: true) { return }
    stream.close()
    for lane in lanes { lane.stream.close() }
    for leases in allLeases { leases.close(error ?? .workerStopping) }
    lanes = []
    hub.turns.remove(self)
    hub.context.health.set(nil, of: handle, in: hub.id)
    hooks.onClose()
    if let error, isServing {
      hub.context.warn("\(queue) is no longer served: \(error)")
    }
    hub.handles.end(handle, error.map { .failed($0) } ?? .stopped)
  }

  private func giveBackUnbegun(_ error: AgentError) {
    for leases in allLeases { leases.giveBackUnbegun(error) }
  }

  // MARK: health

  /// `silence`: the time for which the program has taken no event.
  func checkForStall(after silence: Interval) {
    let limit = min((options.lease / 2).boundedInterval, AgentLimits.stall)
    guard options.isSupervised, isStalled != (silence >= limit) else { return }
    isStalled.toggle()
    updateSlots()
    wake()
    guard isStalled else { return }
    giveBackUnbegun(AgentError(.runtime, "lease_lost", "the program was stalled"))
    hub.log.warn(
      .stall,
      "the worker of \(queue) is stalled: the program accepts no events, as its event loop is blocked or has stopped; "
        + "it gets no calls, and those that have not begun go to other workers",
      alsoToStderr: options.logsStallsToStderr, at: now)
  }

  /// Warns if a pause of the agent's loop has cost a running handler its lease.
  func notePause(_ pause: Interval, remedy: String) {
    guard pause >= (options.lease / 4).boundedInterval,
      allLeases.contains(where: { $0.queue.engine.hasExpiredHandler(at: now) })
    else { return }
    hub.log.warn(
      .pausedLoop,
      "a lease of \(queue) has expired, because the agent could not run for \(pause.nanoseconds / 1_000_000) ms, "
        + "so the call may run twice" + (remedy.isEmpty ? "" : " (\(remedy))"), at: now)
  }

  /// Precedes every step that can start a call: a process that was frozen reads its streams before its next tick.
  private func checkForExpiry() {
    let found = admission.keyring.lapse(at: hub.now.wallSeconds)
    guard found != expiry else { return }
    expiry = found
    hasExpiryChanged = true
    updateSlots()
    if let found { giveBackUnbegun(found) }
  }

  /// A queue counts a worker's terms and record for as long as the stream that has stated them lasts. So an expired worker
  /// finishes its running calls on a new stream, which it does not configure.
  private func replaceStreamAfterExpiry() {
    guard exchange(&hasExpiryChanged, with: false) else { return }
    if let expiry, !isServing { return close(expiry) }
    if stream.reopen() { queues.receiveClosed(queues.main) }
  }

  /// Why the credential allows no new calls: it is of an earlier generation, or has expired.
  private var credentialProblem: AgentError? { keyring.outdated ?? expiry }

  private func updateSlots() {
    queues.setStalled(isStalled || credentialProblem != nil || policyObstacle != nil, at: now)
  }

  /// Whether every slot has a handler that has ignored its cancellation for a whole lease.
  private var areHandlersStuck: Bool {
    allLeases.reduce(0) { $0 + $1.stuckHandlers } >= queues.concurrency
  }

  private var condition: (state: SkillHealth.State, reason: String, topic: SkillLog.Topic?) {
    if stopsAt != nil { return (.draining, "the worker is stopping", nil) }
    if isStalled { return (.stalled, "the program accepts no events", nil) }
    if let error = credentialProblem { return (.refused, error.description, .refusal) }
    if let error = policyObstacle { return (.refused, error.description, nil) }
    if let error = stream.lastError, error.kind == .auth {
      return (.refused, error.description, isServing ? .refusal : nil)
    }
    if let error = stream.lastError, error.isLackOfCapacity {
      return (.refused, error.description, .refusal)
    }
    if stream.isNodeSilent || !queues.servesOwnLane(at: now) {
      if let error = stream.lastError { return (.disconnected, error.description, nil) }
      if stream.isSilent { return (.disconnected, "the relay does not answer", .silentRelay) }
    }
    if areHandlersStuck {
      return (.stalled, "cancelled handlers use all its concurrency", .stuckHandlers)
    }
    return isServing ? (.serving, "", nil) : (.starting, "the worker is connecting", nil)
  }

  func updateHealth() {
    let found = condition
    if isClosed || found.state == health?.state && found.reason == health?.reason { return }
    health = SkillHealth(skill: queue.description, state: found.state, reason: found.reason)
    hub.context.health.set(health, of: handle, in: hub.id)
    if let topic = found.topic {
      hub.log.warn(
        topic, "the worker of \(queue) gets no calls, and keeps trying: \(found.reason)", at: now)
    }
  }

  // MARK: the configuration

  private func receive(_ config: QueueConfig, workers: UInt32) {
    self.config = config
    checkPolicy()
    if isClosed { return }
    guard admission.keyring.receive(config) else {
      return askForSecret(of: config, workers: workers)
    }
    main.opener.forgetSessions(outside: keyring)
    updateSlots()
    if let error = credentialProblem { return isServing ? () : close(error) }
    if hub.context.settings.credential != nil, queues.main.engine.node?.hasJobs == false, !isServing
    {
      return close(
        AgentError(
          .runtime, "unimplemented", "the node of \(queue) does not support credentials",
          remedy: "upgrade the relay to 0.3.0 or later"))
    }
    guard configuredAt != nil else { return configure() }
    if !config.keys.isEmpty { queues.noteConfigured(at: now) }
  }

  /// Judges the callers and the queue's key again, as the program has changed whom it trusts.
  func recheck() {
    forgetVerdicts()
    if config != nil || isServing || policyObstacle != nil { checkPolicy() }
    if let config, admission.keyring.receive(config) { updateSlots() }
    if owesConfiguration, !isClosed, credentialProblem == nil { configure() }
    queues.repeatLaneConfigs()
    wake()
  }

  func forgetVerdicts() { for leases in allLeases { leases.opener.forgetVerdicts() } }

  /// Follows a queue's first answer, as the relay sends the current policy ahead of that.
  private func checkPolicy() {
    let policies: PolicyKeeper = hub.context.policies
    if let error = policies.revocation { return close(error) }
    guard exchange(&policyObstacle, with: policies.obstacle) != policies.obstacle else { return }
    updateSlots()
    if let policyObstacle { giveBackUnbegun(policyObstacle) }
  }

  /// Endorses the queue's key and signs the record with a renewed credential. Returns false if it is the one in use.
  func adopt(_ renewed: AgentCredential) -> Bool {
    guard admission.adopt(renewed, options) else { return false }
    listedAs = nil
    checkForExpiry()
    if queues.main.engine.node != nil { owesConfiguration = true }
    recheck()
    return true
  }

  /// States the release again, as the rules for callers have changed.
  func restateRelease() {
    wake()
    if configuredAt != nil, credentialProblem == nil { configure() }
    queues.repeatLaneConfigs()
  }

  private var needsKey: Bool {
    // A node of revision 0 drops endorsements.
    keyring.needsKey(
      at: hub.now.wallSeconds, isEndorsementStored: queues.main.engine.node?.hasJobs == true)
  }

  private func configure() {
    owesConfiguration = policyObstacle != nil
    if owesConfiguration { return }
    configuredAt = now
    if options.hasLimits { main.noteUse(of: "a skill's limits", { $0.hasLimits }, since: "0.4.0") }
    let mayReuse: Bool = queues.main.engine.node?.hasPolicies == true
    let key = needsKey ? try? keyring.makeKey(at: hub.now.wallSeconds, mayReuse: mayReuse) : nil
    if let key, let config, key.id != config.keys.last?.id, config.keys.count >= Limits.queueKeys {
      hub.log.warn(
        .unusableKey,
        "\(queue) cannot get a new key while stored calls use \(Limits.queueKeys) keys: "
          + "retry or purge its failed jobs and dead letters (`posthouse queue purge \(queue) --failed`)",
        at: now)
    }
    if exchange(&listedAs, with: keyring.identity) != keyring.identity {
      guard
        let listing = try? record.listing(signedBy: keyring.signer, hub.context.settings.credential)
      else { return close(.sealing) }
      queues.main.engine.listing = listing.encoded()
    }
    queues.main.engine.configure(
      QueueConfig(
        identity: keyring.identity, keys: key.map { [$0] } ?? [],
        callers: options.callers,
        maxAttempts: UInt32(options.attempts), keepSeconds: options.keep.statedSeconds,
        idleSeconds: options.idleLife.map { max($0.statedSeconds, 1) } ?? 0,
        rate: options.rate ?? 0, maxRunning: UInt32(options.maxRunning ?? 0),
        maxWaiting: UInt32(options.maxWaiting ?? 0),
        maxInput: UInt32(clamping: options.maxInput ?? 0)),
      release: admission.statedRelease)
  }

  private func askForSecret(of config: QueueConfig, workers: UInt32) {
    let context = hub.context
    let isTrusted = context.trust.isTrusted(identity: config.identity, of: queue)
    if let obstacle = context.secrets.obstacleToHandOver(of: queue, isIdentityTrusted: isTrusted) {
      return close(context.wrongSecret(of: queue, obstacle))
    }
    guard workers > 0 else {
      return close(context.wrongSecret(of: queue, "no worker runs that could hand it over"))
    }
    if exchange(&isAskingForSecret, with: true) { return }
    hooks.askForSecret { [self, identity = config.identity] answer in
      isAskingForSecret = false
      do throws(AgentError) {
        let secret = Secret(try answer.get())
        try admission.keyring.adopt(secret, identity: identity)
        try context.secrets.keep(secret, of: queue, unverified: isTrusted ? nil : identity)
        configuredAt = nil
        receive(self.config ?? config, workers: 0)
        wake()
      } catch {
        // An overloaded skill needs this worker most.
        if let pause = error.retryAfter {
          wake()
          asksAgainAt = now + min(pause.boundedInterval, .seconds(1))
          return hub.log.warn(.handOver, "the worker waits for its secret: \(error.text)", at: now)
        }
        close(
          context.wrongSecret(of: queue, "a running worker has not handed it over: \(error.text)"))
      }
    }
  }

  // MARK: lanes

  private func run(_ event: WorkerQueues.Event) {
    switch event {
    case .attach(let served):
      let leases = QueueLeases(served, options, admission, in: hub, hooks.inquire)
      let stream = QueueStream(
        hub.context.sessions, to: served.name, heartbeat: queues.heartbeatPause,
        warn: hub.warnOfOwner)
      lanes.append(WorkerLane(leases, of: self, stream))
    case .detach(let served):
      guard let index = lanes.firstIndex(where: { $0.leases.queue === served }),
        let region = served.name.lane
      else { invariantFailure("a worker leaves \(served.name), which is none of its lanes") }
      lanes.remove(at: index).stream.close()
      admission.keyring.forget(lane: region)
      admission.replays?.endLeases(in: region)
      updateSlots()
    case .laneConfig(let served, let config): receive(config, ofLane: served)
    case .ready:
      isServing = true
      hub.context.secrets.noteServing(queue, with: keyring.source)
      hub.context.noteServing(queue, as: keyring.signer)
      updateHealth()
      hub.handles.emit(handle, .serving(fingerprint: Fingerprint.of(keyring.identity)))
    }
  }

  /// A lane with another identity may be behind its main queue, so it is no error.
  private func receive(_ config: QueueConfig, ofLane served: ServedQueue) {
    guard let region = served.name.lane else { invariantFailure("\(served.name) is no lane") }
    let fits = admission.keyring.receive(config, ofLane: region)
    checkPolicy()
    leases(in: region)?.opener.forgetSessions(outside: keyring)
    updateSlots()
    if let error = credentialProblem, !isServing { return close(error) }
    let terms = QueueConfig(
      identity: config.identity, callers: options.callers, maxAttempts: UInt32(options.attempts),
      maxInput: UInt32(clamping: options.maxInput ?? 0))
    if fits { served.engine.join(terms, release: admission.statedRelease, at: now) }
  }

  // MARK: the main queue's stream

  var hasCalls: Bool { !main.isEmpty }

  func receiveOpened() {
    owesConfiguration = false
    configuredAt = nil
    receiveOpened(queues.main)
    sendRequests()
  }

  func receive(_ response: QueueResponse) {
    if response.kind == .ended { stream.withdraw(lease: response.tag) }
    receive(response, for: main)
  }

  private func sendRequests() {
    stream.send(exchange(&queues.main.engine.channel.outbox, with: []))
  }

  func receiveClosed(_ error: AgentError, isFinal: Bool) {
    receiveClosed(queues.main, error, isFinal: isFinal)
    if isFinal, !isServing { close(error) }
  }

  // MARK: all streams

  func receiveOpened(_ served: ServedQueue) {
    queues.receiveOpened(served, at: now)
    wake()
  }

  func receive(_ response: QueueResponse, for leases: QueueLeases) {
    checkForExpiry()
    queues.receive(response, from: leases.queue, at: now)
    leases.note(response)
    if response.kind == .config, leases === main {
      receive(response.config ?? QueueConfig(), workers: response.workers)
    }
    // Before a later configuration drops the key of a lease.
    runEvents()
    wake()
  }

  func receiveClosed(_ served: ServedQueue, _ error: AgentError, isFinal: Bool) {
    queues.receiveClosed(served, isRefused: isFinal)
    wake()
    // Once a worker has served, any refusal can end but that of a revoked API key: a node is repaired, a tenant is resumed, or
    // an issuer renews its token.
    if isFinal, error.code == "key_revoked", hub.context.settings.hasApiKey { close(error) }
  }

  func wake() { hub.turns.mark(self) }

  var sleepsUntil: Instant? {
    guard !queues.needsTicks, isServing, stopsAt == nil, asksAgainAt == nil, !hasExpiryChanged,
      main.isEmpty, !stream.needsTicks, !needsKey, health?.state == condition.state,
      lanes.allSatisfy({ $0.leases.isEmpty && !$0.stream.needsTicks })
    else { return nil }
    let review = keyring.nextReview(after: hub.now.wallSeconds)
    return review.map { Instant.zero + .seconds($0) } ?? .distantFuture
  }

  func tick() {
    checkForExpiry()
    replaceStreamAfterExpiry()
    stream.tick()
    for lane in lanes { lane.tick() }
    for leases in allLeases where !lanes.isEmpty {
      leases.queue.blockedHandlers = leases.blockedHandlers
    }
    for leases in allLeases { leases.releaseBundles(isStopping: stopsAt != nil) }
    queues.receiveTick(at: now)
    if let timeout = options.attemptTimeout {
      for leases in allLeases { leases.timeOutAttempts(after: timeout) }
    }
    if let configuredAt, now - configuredAt >= .seconds(1), needsKey { configure() }
    if let config, now >= asksAgainAt ?? .distantFuture {
      asksAgainAt = nil
      receive(config, workers: 1)
    }
    if let stopsAt, now >= stopsAt {
      giveBackUnbegun(.workerStopping)
      queues.releaseAll(at: now)
    }
    updateHealth()
    wake()
  }

  func flush() {
    checkForExpiry()
    repeat {
      runEvents()
      if isClosed { return }
      queues.flush(at: now)
    } while queues.hasEvents
    sendRequests()
    for lane in lanes { lane.flush() }
    guard let stopsAt else { return }
    if queues.isDrained(at: now) || now > stopsAt + AgentLimits.queueFarewell { close(nil) }
  }

  private func runEvents() {
    while !isClosed, !queues.events.isEmpty { run(queues.events.removeFirst()) }
    if isClosed { return }
    main.runEvents(for: self)
    for lane in lanes { lane.leases.runEvents(for: self) }
  }
}

extension Duration {
  /// The relay counts whole seconds, and nothing must expire early.
  fileprivate var statedSeconds: UInt32 {
    let bounded: Duration = min(max(self, .zero), .seconds(UInt32.max))
    return UInt32((bounded + .nanoseconds(999_999_999)).components.seconds)
  }
}
