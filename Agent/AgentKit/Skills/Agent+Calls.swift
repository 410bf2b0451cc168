internal import AgentCore
internal import Base
internal import BaseCrypto
internal import Credentials

/// Calls: an agent asks a skill, `tenant/skill` or one of its own tenant, and a worker of that skill answers. The relay queues
/// calls and results, and can read neither.
extension Agent {
  /// Calls a skill, and waits for the result. The parts of a streamed one are joined. Without `onQuestion`, a handler's
  /// question fails the call with the error type `Unanswerable`.
  /// - Throws: `call_failed` with the handler's error, `timeout`, `dead_letter`, `cancelled`, `forbidden`, `key_changed`,
  ///   `unverified_skill`, `unverified_caller`, `key_reused`, `no_free_slot`, `overloaded`, `worker_gone`.
  public func call(
    _ skill: String, _ request: Payload, _ options: CallOptions = CallOptions(),
    onQuestion: QuestionHandler? = nil
  )
    async throws(AgentError) -> Payload
  {
    try await begin(skill, request, CallOrder(options, .collect), onQuestion: onQuestion).collect()
  }

  /// Calls a skill whose result comes in parts. They throw as `call` does, and `stream_diverged` when a later attempt does not
  /// repeat the parts so far.
  public func stream(
    _ skill: String, _ request: Payload, _ options: CallOptions = CallOptions(),
    onQuestion: QuestionHandler? = nil
  )
    async throws(AgentError) -> CallStream
  {
    CallStream(
      line: try await begin(skill, request, CallOrder(options, .stream), onQuestion: onQuestion))
  }

  /// Returns once the relay has stored the call. Without a `key` it gets a random one. `timeout` is the call's deadline, and
  /// `wait` the time to wait for the relay; `CallOptions` explains the rest. With `questions`, the handler may ask, and the
  /// call then waits for `CallHandle.answer`. With a `user`, the key, the group and the affinity key are that user's own.
  @discardableResult
  public func submit(
    _ skill: String, _ request: Payload, key: String? = nil, timeout: Duration = .seconds(3_600),
    wait: Duration = .seconds(60), delay: Duration = .zero, affinity: String? = nil,
    group: String? = nil, strictKey: Bool = false, trace: TraceContext = TraceContext(),
    attempts: Int? = nil, questions: Bool = true, worker: String? = nil, isControl: Bool = false,
    user: String? = nil
  ) async throws(AgentError) -> CallHandle {
    let key = key ?? Text.hex(Random.bytes(16))
    let options = CallOptions(
      timeout: timeout, idempotencyKey: key, trace: trace, wait: wait, delay: delay,
      affinity: affinity, group: group, strictKey: strictKey, attempts: attempts, worker: worker,
      isControl: isControl, user: user, isPerUser: true)
    var order: CallOrder = CallOrder(options, .submit)
    order.answersQuestions = questions
    let job: CallHandle = handle(skill, key: key, user: user)
    try await job.submit(request, order)
    return job
  }

  /// Returns the handle of the call with this idempotency key, which is the `user`'s own. Nothing is sent.
  public nonisolated func handle(_ skill: String, key: String, user: String? = nil) -> CallHandle {
    CallHandle(skill: skill, key: key, user: user, agent: self)
  }

  /// Cancels the call with this idempotency key, unless it has ended. Returns whether the relay had the call.
  @discardableResult
  public func cancel(_ skill: String, key: String, timeout: Duration = .seconds(30))
    async throws(AgentError) -> Bool
  {
    try await handle(skill, key: key).cancel(wait: timeout)
  }

  func begin(
    _ skill: String, _ order: CallOrder, onQuestion: QuestionHandler? = nil,
    watcher: CallRouter.Watcher? = nil
  ) async throws(AgentError) -> CallLine {
    var order = order
    if order.parent == 0 { order.parent = SkillRunner.currentLease }
    if onQuestion != nil { order.answersQuestions = true }
    if knownTenant == nil, link.cluster.api.hasKey, !skill.contains("/") {
      let wait = (order.options.wait ?? order.options.timeout).boundedInterval
      let began = ContinuousClock.now
      try await link.bounded(.nanoseconds(wait.nanoseconds), "signing in to call \(skill)") {
        () async throws(AgentError) in try await self.awaitTenant(for: skill)
      }
      order.options.deduct(seconds: began.duration(to: .now).components.seconds)
    }
    let queue: String = try await queueName(skill)
    let line: CallLine = router.begin(.call(queue, order), watcher: watcher)
    line.answerer = onQuestion.map { Answerer(queue: queue, handler: $0) }
    return line
  }

  func begin(
    _ skill: String, _ request: Payload, _ order: CallOrder, onQuestion: QuestionHandler? = nil,
    watcher: CallRouter.Watcher? = nil
  )
    async throws(AgentError) -> CallLine
  {
    let line = try await begin(skill, order, onQuestion: onQuestion, watcher: watcher)
    try await line.send(request, isLast: true)
    return line
  }

  /// Works on the calls of a skill until `drain`, SIGTERM, `close`, or the task's cancellation. Calls that still run then go to
  /// other workers, and their cancelled handlers get 5 seconds to clean up.
  ///
  /// The handler returns the result, or nil after the parts that it has yielded. Its task is cancelled when the call is, or when
  /// its lease is lost, and holds its slot until it ends. `onServing` gets the skill's fingerprint once calls can come.
  ///
  /// `onAbort` runs for each call with a saved state that has not succeeded, once the call's children are cancelled. It gets the
  /// state and `SkillCall.abortCode`, but no request. It may run more than once, and is retried if it throws.
  /// - Throws: `wrong_skill_secret`, `forbidden`, `bad_request`, `start_failed`, `key_revoked`, `bad_credential`,
  ///   `credential_outdated`. Once it has served, the worker outlasts any refusal that can end.
  public func serve(
    _ skill: String, _ options: ServeOptions = ServeOptions(),
    onServing: @Sendable (String) -> Void = { _ in }, onAbort: AbortHook? = nil,
    handler: @escaping @Sendable (SkillCall) async throws -> Payload?
  ) async throws(AgentError) {
    let gate = try RequestGate(options, handler)
    try await run(skill, options, gate, onServing: onServing, onAbort: onAbort)
  }

  func run(
    _ skill: String, _ options: ServeOptions, _ gate: RequestGate,
    onServing: @Sendable (String) -> Void, onAbort: AbortHook? = nil
  ) async throws(AgentError) {
    let naming: SkillRunner.Naming = { () async throws(AgentError) in
      try await self.awaitTenant(for: skill)
      return try await self.queueName(skill)
    }
    var options = options
    options.maxInput = [options.maxInput, gate.maxInput].compactMap { $0 }.min()
    try await SkillRunner(skill, options, router, gate, onAbort: onAbort, of: self).run(
      on: self, naming: naming, onServing: onServing)
  }

  /// Ends every `serve`, and waits for that. The workers take no more calls, and running ones get `grace` to finish.
  /// In a handler or a hook it returns at once.
  public func drain(grace: Duration = .seconds(10)) async { await madeRouter?.drain(grace: grace) }

  /// The health of each worker. Any thread can read it, also while handlers block all tasks.
  /// A worker counts as stalled while blocking code occupies all threads of Swift's cooperative pool.
  public nonisolated var health: [SkillHealth] { skills.health.all }

  /// For a worker's probe: whether the agent has workers, and all of them can get calls.
  public nonisolated var isHealthy: Bool {
    let workers = health
    return !workers.isEmpty && workers.allSatisfy { $0.state == .serving }
  }

  /// The secret that this agent's replicas share: give it to them as `AgentSettings.skillSecret`, or import it into a
  /// credential.
  /// - Throws: `not_found` for an agent that has only ever had a credential.
  public func skillSecret() throws(AgentError) -> String { try skills.secrets.skillSecret() }

  /// Pins a skill's fingerprint, which must not come by way of the relay. Without this or a trusted root of the skill's
  /// tenant, the first one seen is pinned.
  public func trust(skill: String, fingerprint: String) async throws(AgentError) {
    var address = try SkillAddress(checking: try await queueName(skill))
    address.cluster = try await link.loop.ask {
      [clusters = link.clusters, named = address.cluster] in
      clusters.link(to: named, $0)
    }.peer
    try skills.trust.trust(address, fingerprint: fingerprint)
    for hub in hubs { hub.recheckTrust() }
  }

  /// The tenant of this agent's credential, else of its API key; nil: it has neither.
  public func tenant() async throws(AgentError) -> String? {
    try await tenant(outlastsOutage: false)
  }

  private func tenant(outlastsOutage: Bool) async throws(AgentError) -> String? {
    guard knownTenant == nil, link.cluster.api.hasKey else { return knownTenant }
    knownTenant = try await link.loop.ask { [ownTenant = core.ownTenant] in
      ownTenant.find(outlastsOutage: outlastsOutage, $0)
    }
    return knownTenant
  }

  /// The same, but it waits out an outage of the token API for so long.
  package func tenant(timeout: Duration) async throws(AgentError) -> String? {
    try await link.bounded(timeout, "signing in") { () async throws(AgentError) in
      try await self.awaitTenant(for: "")
    }
    return knownTenant
  }

  /// Learns the tenant if the skill's name lacks it. It waits out an outage until the task is cancelled.
  func awaitTenant(for skill: String) async throws(AgentError) {
    if !skill.contains("/") { _ = try await tenant(outlastsOutage: true) }
  }

  func queueName(_ skill: String) async throws(AgentError) -> String {
    if skill.contains("/") { return skill }
    return try await tenant().map { "\($0)/\(skill)" } ?? skill
  }

  /// A hub for another language. `sink` is called on the agent's loop.
  package func makeHub(
    _ sink: @escaping @Sendable (Int64, SkillEvent) -> Void,
    endBatch: @escaping @Sendable () -> Void = {}
  ) -> SkillHub {
    hubs.append(SkillHub(skills, sink: sink, endBatch: endBatch))
    return hubs[hubs.count - 1]
  }

  var router: CallRouter {
    if let made = madeRouter { return made }
    let made = CallRouter(skills)
    madeRouter = made
    hubs.append(made.hub)
    if isClosed { made.close() }
    return made
  }
}

extension Agent: ChildCaller {
  func begin(_ child: ChildOrder) -> CallLine { router.begin(.child(child)) }
}

extension CallOptions {
  /// Takes the time before the call from the time for which the caller waits, and leaves a second at least.
  mutating func deduct(seconds: Int64) {
    guard seconds > 0 else { return }
    let left = max((wait ?? timeout) - .seconds(seconds), .seconds(1))
    if wait == nil { timeout = left } else { wait = left }
  }
}
