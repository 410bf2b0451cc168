internal import AgentProcess
internal import Base

internal import class Report.Lock

/// One `Agent.serve`: runs the hooks, and the handler in a task for each call.
final class SkillRunner: Sendable {
  typealias Handler = @Sendable (SkillCall) async throws -> Payload?
  /// Returns the name of the skill's queue, for which the agent may have to sign in.
  typealias Naming = @Sendable () async throws(AgentError) -> String

  private struct State {
    var starting: Task<String, any Error>?
    /// nil until the start hook has returned.
    var worker: CallLine?
    var isStopping = false
  }

  /// The lease whose handler the present task belongs to; 0: none.
  @TaskLocal static var currentLease: Int64 = 0
  /// The router whose handler or hook the present task belongs to.
  @TaskLocal static var currentRouter: CallRouter?

  private let skill: String
  private let options: ServeOptions
  private let gate: RequestGate
  private let onAbort: AbortHook?
  private let agent: any ChildCaller
  private let router: CallRouter
  private let handlers = WaitGroup()
  private let state = Lock(State())

  init(
    _ skill: String, _ options: ServeOptions, _ router: CallRouter, _ gate: RequestGate,
    onAbort: AbortHook?, of agent: any ChildCaller
  ) {
    self.onAbort = onAbort
    self.agent = agent
    self.skill = skill
    var supervised = options
    supervised.isSupervised = true
    supervised.hasAbortHook = onAbort != nil
    self.options = supervised
    self.router = router
    self.gate = gate
  }

  /// The time after which nobody waits for a stopping worker any more.
  static func longestStop(grace: Duration) -> Duration {
    .nanoseconds(grace.boundedInterval.nanoseconds) + AgentLimits.handlerCleanup
      + AgentLimits.stopHooks
  }

  /// It is isolated, so that a later `drain` finds the runner.
  func run(
    on agent: isolated any Actor, naming: @escaping Naming, onServing: @Sendable (String) -> Void
  )
    async throws(AgentError)
  {
    try options.check()
    router.add(self)
    defer { router.remove(self) }
    if options.drainsOnSigterm {
      let limit = Self.longestStop(grace: options.grace)
      TerminationSignal.addListener(self, leavingWithin: limit) { [self] in
        stop(after: options.grace)
      }
    }
    defer { TerminationSignal.removeListener(self) }
    // A task of its own, so that it cleans up after a cancellation too.
    let (fingerprints, announce) = AsyncStream.makeStream(of: String.self)
    let work = Task { await self.work(naming, announce) }
    for await fingerprint in fingerprints { onServing(fingerprint) }
    if Task.isCancelled { stop(after: .zero) }
    if let failure = await work.value { throw failure }
  }

  /// Takes no more calls. Those that still run after `grace` go to other workers.
  func stop(after grace: Duration) {
    let starting = state.withLock { state in
      state.isStopping = true
      state.worker?.send(.end(after: grace))
      return state.starting
    }
    starting?.cancel()
  }

  private func work(_ naming: @escaping Naming, _ announce: AsyncStream<String>.Continuation) async
    -> AgentError?
  {
    defer { announce.finish() }
    let starting = Task { try await prepare(naming) }
    let isStopping = state.withLock { state in
      state.starting = starting
      return state.isStopping
    }
    if isStopping { starting.cancel() }
    switch await starting.result {
    case .failure(let error): return starting.isCancelled ? nil : error as? AgentError
    case .success(let queue):
      let failure = await serve(queue) { announce.yield($0) }
      noteEnd(of: queue, failure)
      await cleanUp()
      return failure
    }
  }

  /// Signs in and runs the start hook. Returns the queue's name.
  private func prepare(_ naming: @escaping Naming) async throws(AgentError) -> String {
    let queue = try await within(nil, "signing in", naming)
    router.hub.context.health.setWithoutWorker(queue, .starting, "the worker is starting")
    do {
      try await Self.$currentRouter.withValue(router) { try await options.onStart?() }
    } catch {
      let failure = AgentError(
        .runtime, "start_failed", "the start hook of \(queue) has failed: \(error)")
      noteEnd(of: queue, Task.isCancelled ? nil : failure)
      throw failure
    }
    return queue
  }

  private func noteEnd(of queue: String, _ failure: AgentError?) {
    router.hub.context.health.setWithoutWorker(
      queue, failure == nil ? nil : .failed, failure?.description ?? "")
  }

  /// Returns when the worker has ended, with its error.
  private func serve(_ queue: String, onServing: (String) -> Void) async -> AgentError? {
    let worker = state.withLock { state in
      if !state.isStopping { state.worker = router.begin(.serve(queue, options)) }
      return state.worker
    }
    do throws(AgentError) {
      while true {
        switch try await worker?.next() {
        case .serving(let fingerprint): onServing(fingerprint)
        case .call(let lease, let facts): start(lease, facts)
        default: return nil
        }
      }
    } catch {
      return error == .agentClosed ? nil : error
    }
  }

  private func cleanUp() async {
    if await !handlers.wait(within: AgentLimits.handlerCleanup) {
      router.hub.context.warn(
        "handlers of \(skill) still run \(AgentLimits.handlerCleanup) after their cancellation")
    }
    await Self.$currentRouter.withValue(router) { _ = await options.onStop?() }
  }

  private func start(_ lease: Int64, _ facts: CallFacts) {
    guard let line = router.open(lease: lease), let claim = LeaseClaim.find(lease) else { return }
    let call = SkillCall(facts, line, of: agent)
    let schema: String? = facts.resumption.answerSchema
    handlers.enter()
    let task = Task.detached { [self] in
      defer { handlers.leave() }
      let verdict =
        await call.abortCode == nil ? gate.judge(requestOn: line, claim) : admitLastTurn(claim)
      if case .refused(let failure) = verdict { line.send(.refuse(failure)) }
      guard case .admitted(let handler) = verdict, !claim.isLost else { return }
      await Self.$currentRouter.withValue(router) {
        await Self.$currentLease.withValue(lease) {
          await answer(call, answerSchema: schema, with: handler, on: line)
        }
      }
    }
    if !claim.addListener(0, onLoss: { task.cancel() }) { task.cancel() }
  }

  private func admitLastTurn(_ claim: LeaseClaim) -> RequestGate.Verdict? {
    guard claim.begin() else { return nil }
    return .admitted { [onAbort] call in
      try await onAbort?(call)
      return nil
    }
  }

  /// Every path sends one closing command, which frees the slot of a lost lease too.
  private func answer(
    _ call: SkillCall, answerSchema: String?, with handler: Handler, on line: CallLine
  ) async {
    do {
      if let answer = call.answer,
        let misfit = try AnswerCheck(schema: answerSchema).misfit(of: answer.data)
      {
        return line.send(.fail(Piece(failure: misfit, code: "invalid_request"), isRetryable: false))
      }
      let result = try await handler(call)
      try await line.send(result, isStreamed: result == nil, isLast: true)
    } catch let ask as Ask {
      line.send(ask.command(presentState: call.state))
    } catch let retry as Retry {
      line.send(
        .retry(after: retry.after ?? .zero, counts: retry.counts, pausesSkill: retry.pauseSkill))
    } catch {
      let failure = error as? HandlerError ?? HandlerError("\(error)", type: "\(type(of: error))")
      let isRetryable = options.retry?.matches(error) == true
      if options.logsHandlerErrors, !Task.isCancelled {
        let sequel = isRetryable && !call.isLastAttempt ? ", and will be attempted again" : ""
        // The error's text is left out, because it may quote the request.
        router.hub.context.warn(
          "a call of \(skill) has failed with \(failure.type)\(sequel) (call id: \(call.id))")
      }
      line.send(.fail(Piece(failure: failure), isRetryable: isRetryable))
    }
  }
}
