package import AgentBase
import Base
import BaseCrypto
package import ChannelMessages
import Codec
package import MLSCrypto

/// The part of a saved state that the library writes, and no handler.
package struct StateNotes {
  /// The version of the skill that runs.
  package var version: String = ""
  package var children: [SavedChild] = []
  package var life: UInt64 = 0
  package var digest: UInt64 = 0
  package var deadlineUnix: Int64 = 0
  package var hasAbortHook: Bool = false

  package init() {}
}

/// Seals all that one lease sends: the pieces of the result, saved states, and a question. A state records the end of the
/// result's chain, so a later lease continues that chain (docs/specification/sealed-states.md).
package struct ResultWriter {
  private var chain: PieceChain
  private let stateKey: StateKey
  /// The result has parts of a stream, so every later payload is a part too.
  private var streams: Bool = false
  /// The newest state, with the answer to its question. It waits for no question.
  package private(set) var saved: SavedState = SavedState()

  package init(_ chain: PieceChain, _ stateKey: StateKey) {
    self.chain = chain
    self.stateKey = stateKey
  }

  /// The questions of the call that have an answer.
  package var questions: UInt32 { saved.questions }

  /// Continues after a saved state. Throws if the state is another call's, or waits for another answer than this one.
  package mutating func resume(from sealed: [UInt8], answer: [UInt8], label: [UInt8] = [])
    throws(CryptoFault) -> Resumption
  {
    var state: SavedState = try stateKey.open(state: sealed, ofCall: chain.id)
    if !state.question.isEmpty {
      let given: String? = chain.open(answer: answer, to: state.question)
      let user: String = chain.open(answerer: label, of: answer) ?? ""
      if let asker = state.children.firstIndex(where: { $0.awaitsAnswer }) {
        // The queue closes a child's question with the name alone.
        guard given != nil || answer == state.question else { throw .notAuthentic }
        state.children[asker].receive(answer: given, by: user)
      } else {
        guard let given else { throw .notAuthentic }
        state.answer = given
        state.answeredBy = user
      }
      state.questions += 1
    }
    chain.resume(after: state.pieces, tag: state.lastTag)
    streams = state.streams
    saved = state
    saved.question = []
    saved.schema = ""
    return Resumption(state)
  }

  /// Returns a piece of the handler as it fits the result so far. An earlier release of the handler may have begun a stream.
  package mutating func fit(_ piece: consuming Piece) -> Piece {
    if piece.form & Piece.streamed != 0 { streams = true }
    if streams, !piece.isFailure { piece.form |= Piece.streamed }
    return piece
  }

  package mutating func seal(_ piece: Piece, random: RandomPool? = nil) throws(CryptoFault)
    -> [UInt8]
  {
    try chain.seal(piece, random: random)
  }

  package func seal(progress: Piece) throws(CryptoFault) -> [UInt8] {
    try chain.seal(progress: progress)
  }

  // MARK: states. Each function returns pieces without their indexes

  package mutating func seal(state: Payload?, _ notes: StateNotes = StateNotes())
    throws(CryptoFault) -> [QueuePiece]
  {
    replaceState(with: state, notes)
    return try sealSaved(notes)
  }

  /// Seals the newest state again with other notes. A later lease continues the result where that state has left it.
  package func sealInterim(_ notes: StateNotes) throws(CryptoFault) -> [QueuePiece] {
    var pieces: [QueuePiece] = try sealSaved(notes)
    pieces[pieces.count - 1].isInterim = true
    return pieces
  }

  package mutating func seal(
    _ question: CallQuestion, state: Payload?, _ notes: StateNotes = StateNotes()
  ) throws(CryptoFault) -> [QueuePiece] {
    replaceState(with: state, notes)
    var asking: SavedState = saved
    asking.answer = ""
    asking.answeredBy = ""
    asking.schema = question.schema
    return try seal(question, after: asking, notes)
  }

  /// Seals a child's question. The handler's state and answer stay as they are, so it will send its latest parts again.
  /// `isInterim` false: the relay cannot take those parts back.
  package mutating func seal(ofChild question: CallQuestion, isInterim: Bool, _ notes: StateNotes)
    throws(CryptoFault) -> [QueuePiece]
  {
    if !isInterim { preserveResult() }
    var pieces: [QueuePiece] = try seal(question, after: saved, notes)
    pieces[pieces.count - 1].isInterim = isInterim
    return pieces
  }

  private mutating func replaceState(with state: Payload?, _ notes: StateNotes) {
    let form: UInt32 = UInt32(state?.kind.rawValue ?? 0)
    // A question stores the state again, also one of an earlier version that the handler has not touched.
    if form != saved.form || state?.data ?? [] != saved.data { saved.version = notes.version }
    saved.form = form
    saved.data = state?.data ?? []
    preserveResult()
  }

  private mutating func preserveResult() {
    saved.pieces = chain.count
    saved.lastTag = chain.previous
    saved.streams = streams
  }

  private func sealSaved(_ notes: StateNotes) throws(CryptoFault) -> [QueuePiece] {
    var pieces: [QueuePiece] = try seal(saved, notes)
    pieces[pieces.count - 1].role = .stateEnd
    return pieces
  }

  private func seal(_ question: CallQuestion, after state: SavedState, _ notes: StateNotes)
    throws(CryptoFault) -> [QueuePiece]
  {
    var asking: SavedState = state
    asking.question = Random.bytes(Limits.queueQuestionNameBytes)
    let sealed: [UInt8] = try chain.seal(question: question, named: asking.question)
    return try seal(asking, notes) + [QueuePiece(data: sealed, last: true, role: .question)]
  }

  private func seal(_ state: SavedState, _ notes: StateNotes) throws(CryptoFault) -> [QueuePiece] {
    var whole: SavedState = state
    whole.children = notes.children
    whole.life = notes.life
    whole.digest = notes.digest
    whole.deadlineUnix = notes.deadlineUnix
    whole.hasAbortHook = notes.hasAbortHook
    var sealer: PieceChain = stateKey.chain(ofCall: chain.id)
    let sealed: [UInt8] = try sealer.seal(Piece(form: 0, data: whole.encoded(), isLast: true))
    return stride(from: 0, to: sealed.count, by: Limits.queuePieceBytes).map { start in
      QueuePiece(data: Array(sealed[start...].prefix(Limits.queuePieceBytes)), role: .state)
    }
  }
}

extension StateKey {
  /// Throws if the state is another call's.
  package func open(state sealed: [UInt8], ofCall id: [UInt8]) throws(CryptoFault) -> SavedState {
    var opener: PieceChain = chain(ofCall: id)
    let plain: [UInt8] = try opener.open(sealed[...], isLast: true).data
    guard let state = try? SavedState(decoding: plain), max(state.pieces, state.questions) < 1 << 30
    else { throw .notAuthentic }
    return state
  }
}

extension Resumption {
  package init(_ saved: SavedState) {
    self.init(
      state: Payload.Kind(rawValue: UInt8(clamping: saved.form)).map {
        Payload(saved.data, kind: $0)
      },
      answer: saved.answer.isEmpty ? nil : saved.answer,
      answerSchema: saved.schema.isEmpty ? nil : saved.schema)
    answeredBy = saved.answeredBy.isEmpty ? nil : saved.answeredBy
    stateVersion = saved.version
  }
}

extension SavedChild {
  /// The parent has asked this child's question, and has no answer yet.
  fileprivate var awaitsAnswer: Bool { !question.isEmpty && answer.isEmpty }

  /// `answer` nil: the question has closed. A child that does not know its parent's user does not learn who has answered.
  fileprivate mutating func receive(answer: String?, by answerer: String) {
    guard let answer else { return question = "" }
    self.answer = answer
    answeredBy = user.isEmpty ? "" : answerer
  }
}
