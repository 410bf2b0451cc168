internal import Base

/// A handler throws this error to park its call with a question. After the answer, any worker starts the handler again with
/// `SkillCall.state` and `SkillCall.answer`. The parts that the handler has yielded stay.
public struct Ask: Error {
  private let json: String
  private let schema: String?
  private var state: Payload?
  private var replacesState: Bool = false
  /// The child whose question this is.
  private var origin: (key: String, question: Question)?

  init(_ question: Question, ofChild key: String) {
    json = question.json
    schema = question.schema
    origin = (key, question)
  }

  /// Asks a text or any other JSON value, and keeps the call's state. `schema` is the JSON Schema of the answer.
  /// - Throws: `bad_request` for a value without JSON, or an unusable schema; `too_large` beyond 1 MiB.
  public init(_ question: some Encodable, schema: String? = nil) throws(AgentError) {
    json = try Payload(encodingJSON: question).text
    self.schema = schema
    try require(
      json.utf8.count + (schema?.utf8.count ?? 0), bytesOf: "a question with its schema",
      atMost: Limits.queuePieceBytes)
    _ = try AnswerCheck(schema: schema)
  }

  /// Asks, and replaces the call's state, which has at most 16 MiB; nil: the call has no state.
  public init(_ question: some Encodable, schema: String? = nil, state: Payload?) throws(AgentError)
  {
    try self.init(question, schema: schema)
    try require(state?.data.count ?? 0, bytesOf: "a state", atMost: Limits.queueStateBytes)
    self.state = state
    replacesState = true
  }

  /// Asks, and replaces the call's state with a value for `SkillCall.state(as:)`.
  public init(_ question: some Encodable, schema: String? = nil, state: some Encodable)
    throws(AgentError)
  {
    try self.init(question, schema: schema, state: Payload(encoding: state))
  }

  func command(presentState: Payload?) -> SkillCommand {
    if let origin { return .askForChild(key: origin.key, origin.question) }
    return .ask(json, schema: schema, state: replacesState ? state : presentState)
  }
}

/// Throws `too_large` beyond the limit.
func require(_ count: Int, bytesOf noun: String, atMost limit: Int) throws(AgentError) {
  guard count > limit else { return }
  throw AgentError(
    .runtime, "too_large", "\(noun) has at most \(limit) bytes, and this one has \(count)")
}
