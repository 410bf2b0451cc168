internal import Base

/// A call at its worker. One task at a time reads and writes it.
public struct SkillCall: Sendable {
  public let id: String
  public let caller: Caller
  /// 1, 2, 3, ... An earlier attempt may have had effects.
  public let attempt: Int
  public let deadline: ContinuousClock.Instant
  public let trace: TraceContext
  fileprivate let line: CallLine

  /// Reads the whole request. Throws `too_large` beyond `most` bytes.
  public func input(most: Int = 64 << 20) async throws(AgentError) -> Payload {
    var whole = try await line.receive(splitAbove: .max, most: most) ?? Payload([])
    while let more = try await line.receive(splitAbove: .max, most: most - whole.data.count) {
      whole.data += more.data
    }
    return whole
  }

  /// Reads the request part by part, in bounded memory; nil: its end.
  public func nextInput() async throws(AgentError) -> Payload? {
    try await line.receive(splitAbove: Limits.queueCallWindow)
  }

  /// Sends one part of a streamed result; waits while the relay is 4 MiB behind.
  public func yield(_ part: Payload) async throws(AgentError) {
    try await line.send(part, isStreamed: true, isLast: false)
  }
}

/// A handler throws it to have its call attempted again; any other error fails the call.
public struct Retry: Error {
  /// nil: after the queue's backoff.
  public var after: Duration?
  public init(after: Duration? = nil) { self.after = after }
}

/// The parts of a result, as they come. Dropping it gives the call up.
public struct CallStream: AsyncSequence, AsyncIteratorProtocol, Sendable {
  fileprivate let line: CallLine
  public func makeAsyncIterator() -> CallStream { self }
  /// A part of more than 4 MiB of bytes comes as several.
  public func next() async throws(AgentError) -> Payload? {
    try await line.receive(splitAbove: Limits.queueCallWindow)
  }
}

/// Calls: an agent asks a skill, `tenant/skill` or one of its own tenant, and a worker of that skill answers. The relay queues
/// calls and results, and can read neither.
extension Agent {
  /// Calls a skill, and waits for the result. The parts of a streamed one are joined.
  /// - Throws: `call_failed` with the handler's error, `timeout`, `dead_letter`, `cancelled`, `forbidden`, `key_changed`.
  public func call(_ skill: String, _ request: Payload, _ options: CallOptions = CallOptions())
    async throws(AgentError) -> Payload
  {
    let line = try await begin(skill, request, CallOrder(options, .collect))
    var whole: Payload?
    while let part = try await line.receive(splitAbove: .max) {
      if exchange(&line.hasRestarted, with: false) || whole == nil {
        whole = part
      } else {
        whole!.data += part.data
      }
    }
    return line.hasRestarted ? Payload([]) : whole ?? Payload([])
  }

  /// Calls a skill whose result comes in parts. They throw as `call` does, and `stream_diverged` when a later attempt does not
  /// repeat the parts so far.
  public func stream(_ skill: String, _ request: Payload, _ options: CallOptions = CallOptions())
    async throws(AgentError) -> CallStream
  {
    CallStream(line: try await begin(skill, request, CallOrder(options, .stream)))
  }

  /// Returns once the relay has stored the call. `call` with the same key gets its result.
  public func submit(
    _ skill: String, _ request: Payload, key: String, timeout: Duration = .seconds(3_600)
  ) async throws(AgentError) {
    _ = try await begin(
      skill, request, CallOrder(CallOptions(timeout: timeout, idempotencyKey: key), .submit)
    ).next()
  }

  /// Cancels the call with this idempotency key, unless it has ended.
  public func cancel(_ skill: String, key: String, timeout: Duration = .seconds(30))
    async throws(AgentError)
  {
    _ = try await router.begin(.probe(queueName(skill), cancelling: key, timeout: timeout)).next()
  }

  private func begin(_ skill: String, _ request: Payload, _ order: CallOrder)
    async throws(AgentError) -> CallLine
  {
    let line = router.begin(.call(try await queueName(skill), order))
    try await line.send(request, isLast: true)
    return line
  }

  /// Works on the calls of a skill until the task is cancelled or the agent closed; calls that still run then go to other
  /// workers. The handler returns the result, or nil after the parts that it has yielded. Its task is cancelled when the call is,
  /// or when its lease is lost. `onServing` gets the skill's fingerprint once calls can come.
  /// - Throws: `wrong_skill_secret`, `forbidden`, `bad_request`.
  public func serve(
    _ skill: String, _ options: ServeOptions = ServeOptions(),
    onServing: @Sendable (String) -> Void = { _ in },
    handler: @escaping @Sendable (SkillCall) async throws -> Payload?
  ) async throws(AgentError) {
    let worker = router.begin(.serve(try await queueName(skill), options))
    do throws(AgentError) {
      while true {
        switch try await worker.next() {
        case .serving(let fingerprint): onServing(fingerprint)
        case .call(let lease, let facts):
          guard let line = router.open(lease: lease) else { continue }
          let task = Task.detached { await Agent.answer(facts, line, handler) }
          router.watch(lease: lease) { task.cancel() }
        default: return
        }
      }
    } catch {
      if error != .cancelled, error != .agentClosed { throw error }
    }
  }

  private static func answer(
    _ facts: CallFacts, _ line: CallLine, _ handler: (SkillCall) async throws -> Payload?
  ) async {
    let call = SkillCall(
      id: facts.id, caller: facts.caller, attempt: facts.attempt, deadline: .now + facts.timeout,
      trace: facts.trace, line: line)
    do {
      let result = try await handler(call)
      try await line.send(result, isStreamed: result == nil, isLast: true)
    } catch let retry as Retry {
      line.send(.retry(after: retry.after ?? .zero))
    } catch {
      if !Task.isCancelled { line.send(.add(Piece(failure: "\(error)"))) }
    }
  }

  /// The secret that this agent's replicas share: give it to them as `AgentSettings.skillSecret`.
  public func skillSecret() throws(AgentError) -> String { try skills.skillSecret() }

  /// Pins a skill's fingerprint, which must not come by way of the relay. Without this, the first one seen is pinned.
  public func trust(skill: String, fingerprint: String) async throws(AgentError) {
    var address = try SkillAddress(checking: try await queueName(skill))
    address.cluster = try await links.link(to: address.cluster).peer
    try skills.trust(address, fingerprint: fingerprint)
    for hub in hubs { hub.recheck(address.queue) }
  }

  /// The tenant of this agent's API key; nil: it has none.
  public func tenant() async throws(AgentError) -> String? {
    if knownTenant == nil, link.api.hasKey { knownTenant = try await link.tenant() }
    return knownTenant
  }

  private func queueName(_ skill: String) async throws(AgentError) -> String {
    if skill.contains("/") { return skill }
    return try await tenant().map { "\($0)/\(skill)" } ?? skill
  }

  /// A hub for another language. `sink` is called on the agent's loop.
  package func makeHub(_ sink: @escaping @Sendable (Int64, SkillEvent) -> Void) -> SkillHub {
    hubs.append(SkillHub(skills, sink: sink))
    return hubs[hubs.count - 1]
  }

  private var router: CallRouter {
    if let made = madeRouter { return made }
    let made = CallRouter(skills)
    madeRouter = made
    hubs.append(made.hub)
    if isClosed { made.close() }
    return made
  }
}
