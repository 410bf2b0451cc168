import Base
import ChannelMessages
import Rights

// The part of a call's row that describes its saved state and its question (docs/specification/parked-calls.md).
//
// After a rollback, an owner of version 0.3.0 knows neither these fields nor the state's pieces. It fails a call with a
// state as `damaged`, and also a finished call whose pieces are of several leases, unless compaction has rewritten them
// all. It delays a parked call until its deadline, and takes no answer. After the next upgrade the parked call asks again,
// unless the older owner has compacted it.
extension QueueCall {
  /// The reason in the row of a parked call. Version 0.3.0 preserves the words, and drops the fields of the state.
  static let askedReason: String = "the handler has asked a question"

  /// The workers that a row names. A further one takes the place of the last.
  private static let mostAuthors: Int = 64

  var hasState: Bool { statePieces > 0 }
  /// A handler has run in an earlier lease, or may have.
  var mayHaveEffects: Bool { hasBegun || hasState }
  /// A worker has refused the call, and no state shows that a handler has run before. Its idempotency key is free again.
  var isRefusedUnseen: Bool { outcome == .refusal && !hasState }
  /// The call is parked. Its row looks like that of a call that is delayed until its deadline.
  var isAsking: Bool { unanswered && askingStart != 0 && state == .waiting }
  /// The saved state ends with a question, and the answer is stored.
  var hasAnswer: Bool { !unanswered && askingStart != 0 }
  /// No handler has started since the answer.
  var isJustAnswered: Bool { hasAnswer && askingStart == starts }
  /// An owner of version 0.3.0 has written the row of a parked call again.
  var hasLostState: Bool {
    !hasState && state == .waiting && notBeforeUnixMs == untilUnixMs && reason == Self.askedReason
  }

  /// The number of the latest attempt, for programs and operators. A start after an answer continues its attempt.
  var attemptNumber: UInt32 { starts - min(isJustAnswered ? answers &- 1 : answers, starts) }

  /// The pieces of all roles that the worker of the latest lease has stored.
  var leasePieces: UInt32 { outputs &- inheritedOutputs &+ rolePieces }
  /// The pieces of the state and the answer, which a new lease gets before the request.
  var nextResumePieces: UInt32 { statePieces &+ (hasAnswer ? 1 : 0) }
  var questionIndex: Int { Int(statePieces) }

  /// `inputs` counts one more piece while a lease would need the state. Version 0.3.0 then finds the call damaged, and does
  /// not run it from its beginning.
  private var requestPieces: UInt32 {
    get { inputs &- (hasState && !unanswered ? 1 : 0) }
    set { inputs = newValue &+ (hasState && !unanswered ? 1 : 0) }
  }

  /// The number of pieces that the log must have.
  func pieceCount(_ side: Call.Side) -> Int {
    switch side {
    case .input: keepsInput ? Int(requestPieces) : 0
    case .output: Int(storedOutput.count)
    case .saved: keepsInput ? Int(statePieces) + (askingStart == 0 ? 0 : unanswered ? 1 : 2) : 0
    case .draft: state == .leased ? Int(draftPieces) : 0
    }
  }

  // MARK: changes

  mutating func beginLeaseNumbering() {
    outputs = savedOutputs
    inheritedOutputs = savedOutputs
    resumePieces = nextResumePieces
    rolePieces = 0
    draftPieces = 0
  }

  /// Makes the draft the saved state, and preserves the result so far unless the state is an interim one.
  /// `end`: the state's last piece, or its question. `name`: of that question.
  mutating func commitDraft(endedBy end: QueuePiece, outputCost: Int, question name: UInt64?) {
    let request: UInt32 = requestPieces
    saves &+= 1
    statePieces = exchange(&draftPieces, with: 0)
    if !end.isInterim {
      if result == 0 { result = lease }
      savedOutputs = outputs
      savedOutputCost = UInt32(clamping: outputCost)
    }
    requiresLastTurn = end.asksLastTurn
    questionLapses = name != nil && end.lapseMs > 0
    answerLabel = []
    unbegun = false
    unanswered = name != nil
    askingStart = unanswered ? starts : 0
    question = name ?? 0
    requestPieces = request
  }

  /// A state may have data of each earlier one, so their authors stay.
  mutating func addAuthor(_ worker: Party) {
    let author: QueueAuthor = QueueAuthor(name: worker.name, issuedUnix: worker.issuedUnix)
    if !authors.contains(author) { authors = authors.prefix(Self.mostAuthors - 1) + [author] }
  }

  mutating func acceptAnswer(tag: UInt64, label: [UInt8] = [], time: Int64) {
    let request: UInt32 = requestPieces
    unanswered = false
    answers &+= 1
    answerTag = tag
    answerLabel = label
    notBeforeUnixMs = time
    reason = "the handler's question has an answer"
    requestPieces = request
  }

  /// Gives the result a new name if the latest lease leaves unsaved pieces. No lease's own number has the top bit.
  mutating func abandonUnsavedOutput() {
    if result != 0, outputs > savedOutputs { result = lease | 1 << 63 }
  }

  mutating func dropSavedOutput() {
    result = 0
    savedOutputs = 0
    savedOutputCost = 0
  }
}
