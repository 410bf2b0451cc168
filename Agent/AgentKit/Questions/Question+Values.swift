internal import Base
internal import Json

extension Question {
  /// The question for a person: text as it is, else its member `message`, else its JSON. It may have control characters.
  public var text: String {
    let value: JsonValue? = JsonValue(parsing: Array(json.utf8), within: .ofValues)
    return value?.text ?? value?["message"]?.text ?? json
  }

  /// Decodes the question.
  /// - Throws: `invalid_result` with the name of the field.
  public func decode<Value: Decodable>(_ type: Value.Type) throws(AgentError) -> Value {
    try Payload(json: json).decode(type)
  }

  /// Checks an answer without sending it.
  /// - Throws: `invalid_request` if it is null or does not fit the schema; `too_large` beyond 1 MiB.
  public func check(answer: some Encodable) throws(AgentError) { _ = try encode(answer: answer) }

  func encode(answer: some Encodable) throws(AgentError) -> [UInt8] {
    let json: [UInt8] = try Payload(encodingJSON: answer).data
    try require(json.count, bytesOf: "an answer", atMost: Limits.queuePieceBytes)
    guard let misfit = try AnswerCheck(schema: schema).misfit(of: json) else { return json }
    var error: AgentError = AgentError(.runtime, "invalid_request", misfit.text)
    error.handlerError = misfit
    throw error.ofCall(callID)
  }
}
