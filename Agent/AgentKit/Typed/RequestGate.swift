internal import Json
internal import JsonSchema

/// Checks a request against the skill's input schema and type, before its handler begins.
struct RequestGate: Sendable {
  /// The default of `SkillCall.input`.
  private static let requestBytes = 64 << 20

  enum Verdict {
    case admitted(SkillRunner.Handler)
    /// The failure for the caller.
    case refused(Piece)
  }

  private enum Target {
    case payloads(SkillRunner.Handler)
    /// Decodes a request, and returns the handler for that value.
    case values(@Sendable (Payload) throws(SchemaViolation) -> SkillRunner.Handler)
  }

  private let schema: JsonSchema?
  private let target: Target

  init(_ options: ServeOptions, _ handler: @escaping SkillRunner.Handler) throws(AgentError) {
    schema = try Self.compile(options.inputSchema)
    target = .payloads(handler)
  }

  init<Input: Decodable & Sendable, Output: Encodable & SendableMetatype>(
    _ options: ServeOptions,
    typed handler: @escaping @Sendable (Input, SkillCall) async throws -> Output
  ) throws(AgentError) {
    schema = try Self.compile(options.inputSchema)
    target = .values { request throws(SchemaViolation) in
      let input = try request.value(as: Input.self)
      return { try await Payload(encoding: handler(input, $0)) }
    }
  }

  /// The size beyond which `judge` refuses a request; nil: the handler reads the request itself.
  var maxInput: Int? {
    if schema == nil, case .payloads = target { nil } else { Self.requestBytes }
  }

  private static func compile(_ text: String?) throws(AgentError) -> JsonSchema? {
    guard let text else { return nil }
    do {
      return try JsonSchema(text)
    } catch {
      throw AgentError(.runtime, "bad_request", "the input schema cannot be used: \(error)")
    }
  }

  /// Reads the whole request if there is something to check, and leaves it in the line for the handler.
  /// The attempt begins between the download and the check, as only the check runs code of the program.
  /// Returns nil if the lease ends meanwhile.
  func judge(requestOn line: CallLine, _ claim: LeaseClaim) async -> Verdict? {
    if schema == nil, case .payloads(let handler) = target {
      return claim.begin() ? .admitted(handler) : nil
    }
    do {
      let parts = try await line.collectParts(most: Self.requestBytes)
      guard claim.begin() else { return nil }
      let request = Payload(parts, joins: true)
      line.putBack(request)
      return judge(request)
    } catch {
      return error.code == "too_large"
        ? .refused(Piece(failure: error.text, code: error.code)) : nil
    }
  }

  private func judge(_ request: Payload) -> Verdict {
    do throws(SchemaViolation) {
      if let violation = schema?.check(payload: request) { throw violation }
      switch target {
      case .payloads(let handler): return .admitted(handler)
      case .values(let bind): return .admitted(try bind(request))
      }
    } catch {
      let failure = HandlerError(error, text: error.description)
      return .refused(Piece(failure: failure, code: "invalid_request"))
    }
  }
}

extension HandlerError {
  /// Makes the error of a request or an answer that does not fit.
  init(_ violation: SchemaViolation, text: String) {
    let data: [UInt8] = JsonValue.object([("path", .string(violation.path))]).bytes
    self.init(text, type: "InvalidRequest", json: String(decoding: data, as: UTF8.self))
  }
}

extension JsonSchema {
  fileprivate func check(payload: Payload) -> SchemaViolation? {
    switch payload.kind {
    case .json: check(payload.data)
    case .text: check(text: payload.data)
    case .bytes: .bytes
    }
  }
}
