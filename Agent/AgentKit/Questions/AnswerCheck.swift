internal import Json
internal import JsonSchema

/// Checks answers against a question's schema: at the caller, and again at the worker, as a caller can send any bytes.
struct AnswerCheck {
  private let schema: JsonSchema

  init(schema text: String?) throws(AgentError) {
    do {
      schema = try JsonSchema(text ?? "{}")
    } catch {
      throw AgentError(.runtime, "bad_request", "the answer's schema cannot be used: \(error)")
    }
  }

  /// Returns nil if the JSON text fits.
  func misfit(of json: [UInt8]) -> HandlerError? {
    let isNull: Bool = JsonValue(parsing: json) == .null
    guard let violation = isNull ? SchemaViolation(reason: "must not be null") : schema.check(json)
    else { return nil }
    return HandlerError(violation, text: "the answer does not fit its question: \(violation)")
  }
}
