internal import Base

/// Undoes what the saved state of a call describes, after that call has ended without success.
public typealias AbortHook = @Sendable (SkillCall) async throws -> Void

/// A call at its worker. One task at a time reads and writes it.
public struct SkillCall: Sendable {
  public let id: String
  public let caller: Caller
  /// 1, 2, 3, ... An earlier attempt may have had effects. A question does not end an attempt.
  public let attempt: Int
  public let deadline: ContinuousClock.Instant
  public let trace: TraceContext
  /// A retry that counts would make the call a dead letter.
  public let isLastAttempt: Bool
  /// As in the caller's `CallOptions`. Different callers may use the same text.
  public let affinity: String?
  public let group: String?
  /// The JSON value that has answered the call's last question, and fits its schema; nil: the call has not asked.
  public let answer: Payload?
  /// The user who has given that answer, by the caller's word.
  public let answeredBy: String?
  /// The `ServeOptions.version` that has written the state with which this attempt has begun.
  public let stateVersion: String
  /// In an `AbortHook`: the code with which the call has ended, such as `cancelled` or `timeout`.
  public let abortCode: String?
  /// The caller answers questions, and the relay stores them. Otherwise `Ask` fails the call.
  public let canAsk: Bool
  /// The relay stores states, which it does from version 0.4.0.
  public let canSave: Bool
  /// The address of this worker, which all skills of the agent share.
  public let worker: String
  /// The call holds one of `ServeOptions.controlSlots`.
  public let isControl: Bool
  let line: CallLine
  let agent: any ChildCaller

  /// The newest state from `save` or `Ask`, also from an earlier attempt; nil: the call has none.
  public var state: Payload? { line.state }

  init(_ facts: CallFacts, _ line: CallLine, of agent: any ChildCaller) {
    self.agent = agent
    answeredBy = facts.resumption.answeredBy
    stateVersion = facts.resumption.stateVersion
    abortCode = facts.abortCode
    id = facts.id
    caller = facts.caller
    attempt = facts.attempt
    deadline = .now + facts.timeout
    trace = facts.trace
    isLastAttempt = facts.isLastAttempt
    affinity = facts.affinity
    group = facts.group
    answer = facts.resumption.answer.map(Payload.init(json:))
    canAsk = facts.canAsk
    canSave = facts.canSave
    worker = facts.worker
    isControl = facts.isControl
    self.line = line
    line.state = facts.resumption.state
  }

  /// Saves a state for the call's later attempts, and returns once it is durable. Only the skill's workers can read it. The parts
  /// so far stay, so a later attempt yields only those that follow them.
  /// - Throws: `unimplemented` without `canSave`; `too_large` beyond 16 MiB; an error if the lease ends first.
  public func save(_ state: Payload?) async throws(AgentError) {
    guard canSave else {
      throw AgentError(
        .runtime, "unimplemented", "the relay stores no states",
        remedy: "upgrade all its nodes to 0.4.0 or later")
    }
    try require(state?.data.count ?? 0, bytesOf: "a state", atMost: Limits.queueStateBytes)
    try await line.save(state)
  }

  /// Reports progress for `CallHandle.status`, encrypted like a result, from any task. The newest report replaces the others.
  /// - Throws: `too_large` beyond 4 KiB.
  public func report(progress: Payload) throws(AgentError) {
    guard progress.data.count <= AgentLimits.progressBytes else {
      throw AgentError(
        .runtime, "too_large", "a progress report has at most \(AgentLimits.progressBytes) bytes")
    }
    line.send(.progress(Piece(form: progress.kind.rawValue, data: progress.data, isLast: true)))
  }

  /// Reads the whole request. Throws `too_large` beyond `most` bytes.
  public func input(most: Int = 64 << 20) async throws(AgentError) -> Payload {
    var whole = try await line.receive(splitAbove: .max, most: most) ?? Payload([])
    while let more = try await line.receive(splitAbove: .max, most: most - whole.data.count) {
      whole.data += more.data
    }
    return whole
  }

  /// Like `input`, with the parts kept apart.
  package func inputParts(most: Int) async throws(AgentError) -> [Payload] {
    try await line.collectParts(most: most).parts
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

extension Caller {
  /// A key for the caller's data: `tenant/name` if it is verified, which outlasts a redeployment, and else `tenant#fingerprint`.
  /// With a user, `:` and the user's percent-encoded name follow the tenant.
  public var id: String {
    let scope: String = user.map { "\(tenant):\(UserName.percentEncoded($0))" } ?? tenant
    return isVerified ? "\(scope)/\(name)" : "\(scope)#\(fingerprint)"
  }
}

/// The parts of a result, as they come. Dropping it gives the call up.
public struct CallStream: AsyncSequence, AsyncIteratorProtocol, Sendable {
  let line: CallLine
  /// nil before the first part.
  package var callID: String? { line.callID }
  public func makeAsyncIterator() -> CallStream { self }
  /// A part of more than 4 MiB of bytes comes as several.
  public func next() async throws(AgentError) -> Payload? {
    try await line.receive(splitAbove: Limits.queueCallWindow)
  }
}
