/// Calls and skills with `Codable` types. `Payload.init(encoding:)` says how values travel.
extension Agent {
  /// Calls a skill with a value, and decodes the result. A streamed result is the array of its parts, or the joined parts if the
  /// type is `String` or `Data`.
  /// - Throws: as `call` with a payload does; `invalid_request` from the worker; `invalid_result` if the result does not decode.
  public nonisolated func call<Output: Decodable>(
    _ skill: String, _ request: some Encodable, returning type: Output.Type,
    _ options: CallOptions = CallOptions(), onQuestion: QuestionHandler? = nil
  ) async throws(AgentError) -> Output {
    try await begin(
      skill, Payload(encoding: request), CallOrder(options, .collect), onQuestion: onQuestion
    ).result(
      as: type)
  }

  /// Calls a result of `search` with a value.
  public nonisolated func call<Output: Decodable>(
    _ skill: FoundSkill, _ request: some Encodable, returning type: Output.Type,
    _ options: CallOptions = CallOptions(), onQuestion: QuestionHandler? = nil
  ) async throws(AgentError) -> Output {
    try await call(skill.nameToCall(), request, returning: type, options, onQuestion: onQuestion)
  }

  /// Serves a skill whose handler takes and returns values. A request that does not fit `options.inputSchema`, or does not
  /// decode, fails with `invalid_request` before the handler runs. All else is as in `serve` with payloads.
  ///
  /// The worker reads the whole request first, and refuses one above 64 MiB with `too_large`. The error of a request names the
  /// field, unless an integer field gets a fraction or overflows, which `JSONDecoder` does not locate. To have that field
  /// named, give it the type `integer` and bounds in the schema.
  public func serve<Input: Decodable & Sendable, Output: Encodable & SendableMetatype>(
    _ skill: String, _ options: ServeOptions = ServeOptions(),
    onServing: @Sendable (String) -> Void = { _ in }, onAbort: AbortHook? = nil,
    handler: @escaping @Sendable (Input, SkillCall) async throws -> Output
  ) async throws(AgentError) {
    let gate = try RequestGate(options, typed: handler)
    try await run(skill, options, gate, onServing: onServing, onAbort: onAbort)
  }
}

extension CallHandle {
  /// Waits for the result, and decodes it as `Agent.call(_:_:returning:_:)` does.
  public func result<Output: Decodable>(
    as type: Output.Type, wait: Duration? = nil, onQuestion: QuestionHandler? = nil
  )
    async throws(AgentError) -> Output
  {
    try await begin(.follow, wait: wait, onQuestion: onQuestion).result(as: type)
  }
}

extension SkillCall {
  /// Decodes the saved state; nil: the call has none. An earlier release of the program may have saved it.
  public func state<Value: Decodable>(as type: Value.Type) throws(AgentError) -> Value? {
    try state?.decode(type)
  }

  /// Decodes the answer to the call's last question; nil: the call has not asked.
  public func answer<Value: Decodable>(as type: Value.Type) throws(AgentError) -> Value? {
    try answer?.decode(type)
  }

  /// Saves a value as the call's state.
  public func save(_ state: some Encodable) async throws(AgentError) {
    try await save(Payload(encoding: state))
  }
}

extension CallLine {
  func result<Output: Decodable>(as type: Output.Type) async throws(AgentError)
    -> Output
  {
    let parts = try await collectParts()
    do throws(AgentError) {
      return try Payload(parts, joins: Payload.isRaw(type)).decode(type)
    } catch {
      throw error.ofCall(callID)
    }
  }
}
