package import AgentBase
import Base
import BaseCrypto
import ChannelMessages
import Codec
import MLSCrypto

// A question and its answer stand outside the result's chain. Each has a key that derives from the result's key, the call's id
// and the question's random name, so the relay cannot move an answer to another question.

private let questionLabel: String = "call question"
private let answerLabel: String = "call answer"
private let answererLabel: String = "call answerer"
/// Answers are padded with spaces to a multiple of this size, or the relay could tell `true` from `false`.
private let answerBlockBytes: Int = 256
private let space: UInt8 = UInt8(ascii: " ")

extension PieceChain {
  private func seal(_ data: [UInt8], as label: String, named name: [UInt8]) throws(CryptoFault)
    -> [UInt8]
  {
    var chain: PieceChain = PieceChain(key: derivedKey(for: label, name), id: id)
    return try chain.seal(Piece(form: 0, data: data, isLast: true), after: name)
  }

  private func open(_ sealed: [UInt8], as label: String, named name: [UInt8]) -> [UInt8]? {
    var chain: PieceChain = PieceChain(key: derivedKey(for: label, name), id: id)
    return try? chain.open(sealed.dropFirst(name.count), isLast: true).data
  }

  /// The check digits after the name tell which of a caller's keys the call has, and catch a mistyped id.
  private func questionID(named name: [UInt8]) -> String {
    Text.hex(name + derivedKey(for: "call question id", name).readable(0..<4))
  }

  /// The name of the user who answers stands beside the answer, as an earlier worker could not skip it inside.
  private func chain(besideAnswer sealed: [UInt8]) -> PieceChain {
    PieceChain(key: derivedKey(for: answererLabel, CipherSuite.calls.hash(sealed)), id: id)
  }

  // MARK: at a worker

  /// Returns nil unless the label names the user of this answer.
  func open(answerer label: [UInt8], of sealed: [UInt8]) -> String? {
    guard !label.isEmpty else { return nil }
    var opener: PieceChain = chain(besideAnswer: sealed)
    guard let piece = try? opener.open(label[...], isLast: true) else { return nil }
    let user: String = String(decoding: piece.unpadded, as: UTF8.self)
    return UserName.isValid(user) ? user : nil
  }

  func seal(question: CallQuestion, named name: [UInt8]) throws(CryptoFault) -> [UInt8] {
    try seal(question.encoded(), as: questionLabel, named: name)
  }

  /// Returns nil unless the bytes answer the question with this name.
  func open(answer: [UInt8], to name: [UInt8]) -> String? {
    guard let json = open(answer, as: answerLabel, named: name),
      let end = json.lastIndex(where: { $0 != space })
    else { return nil }
    return String(decoding: json[...end], as: UTF8.self)
  }

  // MARK: at a caller

  /// Returns nil unless the bytes are a question of this call.
  package func open(question sealed: [UInt8]) -> Question? {
    let name: [UInt8] = Array(sealed.prefix(Limits.queueQuestionNameBytes))
    guard let plain = open(sealed, as: questionLabel, named: name),
      let question = try? CallQuestion(decoding: plain)
    else { return nil }
    return Question(
      id: questionID(named: name), callID: Text.hex(id), json: question.value,
      schema: question.schema.isEmpty ? nil : question.schema)
  }

  func seal(answerer user: String, of sealed: [UInt8]) -> [UInt8]? {
    var sealer: PieceChain = chain(besideAnswer: sealed)
    return try? sealer.seal(Piece(padding: Array(user.utf8)))
  }

  /// Returns nil unless the id is that of a question of this call.
  package func seal(answer: [UInt8], to question: String) -> [UInt8]? {
    let name: [UInt8] = Array(
      (Text.hexDecode(question) ?? []).prefix(Limits.queueQuestionNameBytes))
    guard questionID(named: name) == question else { return nil }
    let padding: Int = (answerBlockBytes - answer.count % answerBlockBytes) % answerBlockBytes
    return try? seal(answer + repeatElement(space, count: padding), as: answerLabel, named: name)
  }
}
