/// A question that a handler has asked its caller. The call waits for the answer.
public struct Question: Sendable, Equatable {
  /// An answer names its question by this id, from any process of the caller.
  public let id: String
  public let callID: String
  /// The question as a JSON value.
  public let json: String
  /// The JSON Schema of the answer; nil: any value but null.
  public let schema: String?

  package init(id: String, callID: String, json: String, schema: String?) {
    self.id = id
    self.callID = callID
    self.json = json
    self.schema = schema
  }
}

/// The part of a call that an earlier start of its handler has left.
package struct Resumption: Sendable, Equatable {
  package var state: Payload?
  /// The JSON value that has answered the last question.
  package var answer: String?
  /// The program checks the answer against this schema, as a caller can send any value.
  package var answerSchema: String?
  /// The user who has given the answer, by the caller's word.
  package var answeredBy: String?
  /// The version of the skill that has written the state.
  package var stateVersion: String = ""

  package init(state: Payload? = nil, answer: String? = nil, answerSchema: String? = nil) {
    self.state = state
    self.answer = answer
    self.answerSchema = answerSchema
  }
}
