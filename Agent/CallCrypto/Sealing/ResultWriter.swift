package import AgentBase
import Base
import BaseCrypto
package import ChannelMessages
import Codec
package import MLSCrypto

/// Seals all that one lease sends: the pieces of the result, saved states, and a question. A state records the end of the
/// result's chain, so a later lease continues that chain (docs/specification/sealed-states.md).
package struct ResultWriter {
  private var chain: PieceChain
  private let stateKey: StateKey
  private var answer: String = ""
  /// The result has parts of a stream, so every later payload is a part too.
  private var streams: Bool = false
  /// The questions of the call that have an answer.
  package private(set) var questions: UInt32 = 0

  package init(_ chain: PieceChain, _ stateKey: StateKey) {
    self.chain = chain
    self.stateKey = stateKey
  }

  /// Continues after a saved state. Throws if the state is another call's, or waits for another answer than this one.
  package mutating func resume(from sealed: [UInt8], answer sealedAnswer: [UInt8])
    throws(CryptoFault) -> Resumption
  {
    var opener: PieceChain = stateKey.chain(ofCall: chain.id)
    let plain: [UInt8] = try opener.open(sealed[...], isLast: true).data
    guard let saved = try? SavedState(decoding: plain), max(saved.pieces, saved.questions) < 1 << 30
    else { throw .notAuthentic }
    answer = saved.answer
    questions = saved.questions
    if !saved.question.isEmpty {
      guard let given = chain.open(answer: sealedAnswer, to: saved.question) else {
        throw .notAuthentic
      }
      answer = given
      questions += 1
    }
    chain.resume(after: saved.pieces, tag: saved.lastTag)
    streams = saved.streams
    return Resumption(
      state: Payload.Kind(rawValue: UInt8(clamping: saved.form)).map {
        Payload(saved.data, kind: $0)
      },
      answer: answer.isEmpty ? nil : answer, answerSchema: saved.schema.isEmpty ? nil : saved.schema
    )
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

  /// Returns the pieces of a state, without their indexes.
  package func seal(state: Payload?) throws(CryptoFault) -> [QueuePiece] {
    var pieces: [QueuePiece] = try seal(state, with: SavedState(answer: answer))
    pieces[pieces.count - 1].role = .stateEnd
    return pieces
  }

  /// Returns the pieces of a state and of its question, without their indexes.
  package func seal(_ question: CallQuestion, state: Payload?) throws(CryptoFault) -> [QueuePiece] {
    let name: [UInt8] = Random.bytes(Limits.queueQuestionNameBytes)
    let sealed: [UInt8] = try chain.seal(question: question, named: name)
    return try seal(state, with: SavedState(question: name, schema: question.schema))
      + [QueuePiece(data: sealed, last: true, role: .question)]
  }

  private func seal(_ state: Payload?, with head: SavedState) throws(CryptoFault) -> [QueuePiece] {
    var saved: SavedState = head
    saved.form = UInt32(state?.kind.rawValue ?? 0)
    saved.data = state?.data ?? []
    saved.pieces = chain.count
    saved.lastTag = chain.previous
    saved.streams = streams
    saved.questions = questions
    var sealer: PieceChain = stateKey.chain(ofCall: chain.id)
    let sealed: [UInt8] = try sealer.seal(Piece(form: 0, data: saved.encoded(), isLast: true))
    return stride(from: 0, to: sealed.count, by: Limits.queuePieceBytes).map { start in
      QueuePiece(data: Array(sealed[start...].prefix(Limits.queuePieceBytes)), role: .state)
    }
  }
}
