import AgentBase
import Base
import ChannelMessages

/// Decides whether one lease may save a state or ask, when a state leaves, and when it is durable.
struct LeaseSaves {
  private static let oldRelay: String =
    "the relay stores no states until all its nodes have version 0.4.0 or later"

  let canSave: Bool
  let canAsk: Bool
  /// A state waits for the end of a payload, as no later attempt could continue half of one.
  var isInPayload: Bool = false
  private var waiting: Fifo<Payload?> = Fifo()
  /// The pieces of all roles that have left, and those that the relay has stored.
  private var sent: Int64 = 0
  private var stored: Int64 = 0
  /// The value of `sent` after each state that is not durable yet.
  private var unconfirmed: Fifo<Int64> = Fifo()
  /// The same for the library's own state.
  private var interimEnd: Int64?

  init(canSave: Bool, isAnswered: Bool) {
    self.canSave = canSave
    canAsk = canSave && isAnswered
  }

  /// Returns why the state cannot be saved.
  func obstacle(to state: Payload?) -> String? {
    guard canSave else { return Self.oldRelay }
    let bytes: Int = state?.data.count ?? 0
    if bytes <= Limits.queueStateBytes { return nil }
    return "a state has at most \(Limits.queueStateBytes) bytes, and this one has \(bytes)"
  }

  /// Returns the error with which the call fails instead of asking.
  func refusal(of question: CallQuestion, with state: Payload?) -> HandlerError? {
    guard canAsk else {
      let cause: String = canSave ? "its caller does not answer questions" : Self.oldRelay
      let shown: String = String(decoding: question.value.utf8.prefix(1_024), as: UTF8.self)
      let schema: String = question.schema.isEmpty ? "null" : question.schema
      return HandlerError(
        "the handler has asked a question, but \(cause): \(shown)", type: "Unanswerable",
        json: "{\"question\":\(question.value),\"schema\":\(schema)}")
    }
    if isInPayload { return HandlerError("the handler has asked in the middle of a payload") }
    guard question.value.utf8.count + question.schema.utf8.count <= Limits.queuePieceBytes else {
      return HandlerError("a question has at most \(Limits.queuePieceBytes) bytes, with its schema")
    }
    return obstacle(to: state).map { HandlerError($0) }
  }

  mutating func add(_ state: Payload?) { waiting.append(state) }

  /// Returns the next state that may leave.
  mutating func next() -> Payload?? { isInPayload ? .none : waiting.pop() }

  mutating func noteSent(_ role: QueueRole, isInterim: Bool = false) {
    sent += 1
    guard role == .stateEnd else { return }
    if isInterim { interimEnd = sent } else { unconfirmed.append(sent) }
  }

  /// Follows `receiveStored`. Returns true once for each interim state that has become durable.
  mutating func takeStoredInterim() -> Bool {
    interimEnd ?? .max <= stored && interimEnd.take() != nil
  }

  /// Takes the number of further pieces that the relay has stored, and returns the number of states that they complete.
  mutating func receiveStored(_ pieces: Int) -> Int {
    stored += Int64(pieces)
    let before: Int = unconfirmed.count
    while let end = unconfirmed.first, end <= stored { unconfirmed.pop() }
    return before - unconfirmed.count
  }
}
