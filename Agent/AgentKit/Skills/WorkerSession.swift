internal import Base
internal import BaseCrypto

/// Calls that all run at one worker, whichever of its skills they name. The first call chooses the worker, and concurrent calls
/// wait until that worker has replied. If the worker is gone, calls throw `worker_gone`.
public struct WorkerSession: Sendable {
  fileprivate let agent: Agent
  fileprivate let pin: WorkerPin

  /// The worker's address, with which another process can go on; nil: no worker has replied yet.
  public var worker: String? { pin.worker }

  /// Calls as `Agent.call` does.
  public func call(
    _ skill: String, _ request: Payload, _ options: CallOptions = CallOptions(),
    onQuestion: QuestionHandler? = nil
  ) async throws(AgentError) -> Payload {
    try await begin(skill, request, CallOrder(options, .collect), onQuestion).collect()
  }

  /// Calls with a value, and decodes the result.
  public func call<Output: Decodable>(
    _ skill: String, _ request: some Encodable, returning type: Output.Type,
    _ options: CallOptions = CallOptions(), onQuestion: QuestionHandler? = nil
  ) async throws(AgentError) -> Output {
    try await begin(skill, Payload(encoding: request), CallOrder(options, .collect), onQuestion)
      .result(as: type)
  }

  /// Calls as `Agent.stream` does.
  public func stream(
    _ skill: String, _ request: Payload, _ options: CallOptions = CallOptions(),
    onQuestion: QuestionHandler? = nil
  ) async throws(AgentError) -> CallStream {
    CallStream(line: try await begin(skill, request, CallOrder(options, .stream), onQuestion))
  }

  /// Submits a job as `Agent.submit` does.
  @discardableResult
  public func submit(
    _ skill: String, _ request: Payload, key: String? = nil, timeout: Duration = .seconds(3_600),
    wait: Duration = .seconds(60), delay: Duration = .zero, affinity: String? = nil,
    group: String? = nil, strictKey: Bool = false, trace: TraceContext = TraceContext(),
    attempts: Int? = nil, questions: Bool = true, isControl: Bool = false, user: String? = nil
  ) async throws(AgentError) -> CallHandle {
    let handle: CallHandle = agent.handle(skill, key: key ?? Text.hex(Random.bytes(16)), user: user)
    let options: CallOptions = CallOptions(
      timeout: timeout, idempotencyKey: handle.key, trace: trace, wait: wait, delay: delay,
      affinity: affinity, group: group, strictKey: strictKey, attempts: attempts,
      isControl: isControl, user: user, isPerUser: true)
    var order: CallOrder = CallOrder(options, .submit)
    order.answersQuestions = questions
    let watcher: CallRouter.Watcher? = try await address(&order, to: skill)
    try await handle.submit(request, order)
    if let watcher { follow(WorkerPin.Job(skill: skill, key: handle.key, user: user), watcher) }
    return handle
  }

  /// The address is in the job's result, which the program may never read.
  private func follow(_ job: WorkerPin.Job, _ watcher: @escaping CallRouter.Watcher) {
    Task.detached { [agent] in
      let order: CallOrder = CallOrder(.follow, key: job.key, user: job.user, wait: nil)
      guard let line = try? await agent.begin(job.skill, order, watcher: watcher) else { return }
      while (try? await line.skipToQuestion()) != nil {}
    }
  }

  private func begin(
    _ skill: String, _ request: Payload, _ order: CallOrder, _ onQuestion: QuestionHandler?
  ) async throws(AgentError) -> CallLine {
    var order: CallOrder = order
    let watcher: CallRouter.Watcher? = try await address(&order, to: skill)
    return try await agent.begin(skill, request, order, onQuestion: onQuestion, watcher: watcher)
  }

  /// Returns a watcher if this call chooses the worker.
  private func address(_ order: inout CallOrder, to skill: String) async throws(AgentError)
    -> CallRouter.Watcher?
  {
    try AgentBase.require(
      order.options.worker == nil,
      "a session's call has no worker of its own: pass it to session(worker:)")
    order.reportsWorker = true
    let job: WorkerPin.Job? = order.options.idempotencyKey.map {
      WorkerPin.Job(skill: skill, key: $0, user: order.options.keyUser)
    }
    let began: ContinuousClock.Instant = .now
    defer { order.options.deduct(seconds: began.duration(to: .now).components.seconds) }
    let limit: Duration = order.options.wait ?? order.options.timeout
    while true {
      switch try await pin.nextTurn(for: job, within: limit - began.duration(to: .now)) {
      case .choosing(let watcher): return watcher
      case .following(let earlier, let watcher): follow(earlier, watcher)
      case .addressed(let worker):
        order.options.worker = worker
        return nil
      }
    }
  }
}

extension Agent {
  /// Returns a session with the worker at this address; nil: with the worker that runs the session's first call.
  public nonisolated func session(worker: String? = nil) -> WorkerSession {
    WorkerSession(agent: self, pin: WorkerPin(worker))
  }
}
