import Base
import BaseCrypto
import ChannelMessages
import Testing

@testable import AgentKit
@testable import CallClient
@testable import CallCrypto

@Suite("Sealed states, questions and cursors", .timeLimit(.minutes(1)))
struct SealedStateTests {
  private let keys = CallKeys(
    id: [1], resultKeys: [Random.bytes(16)], digestKey: [], hasGenerations: false)

  private func writer(queueKey: UInt8 = 1, agreementKey: UInt8 = 2, request: UInt8 = 3)
    -> ResultWriter
  {
    let key = StateKey(
      queueKey: Secret([UInt8](repeating: queueKey, count: 32)),
      agreementKey: Secret([UInt8](repeating: agreementKey, count: 32)), firstPiece: [request])
    return ResultWriter(PieceChain(key: Secret(keys.resultKeys[0]), id: keys.id), key)
  }

  private var reader: ResultReader { ResultReader(keys, mayRestart: true, givesCursors: true) }

  private func part(_ number: UInt8, isLast: Bool = false) -> Piece {
    Piece(form: 1 | Piece.streamed, data: [number], isLast: isLast)
  }

  private func ask(_ writer: ResultWriter) throws -> (state: [UInt8], question: Question) {
    var writer = writer
    let pieces = try writer.seal(
      CallQuestion(value: "1", schema: "{}"), state: Payload(text: "draft"))
    return (pieces.dropLast().flatMap(\.data), try reader.open(question: pieces.last!.data))
  }

  private func answer(_ json: String, to question: Question) throws -> [UInt8] {
    try reader.seal(answer: Array(json.utf8), by: nil, to: question.id).answer
  }

  @Test("Another worker continues the result after a question, and a later state keeps the answer")
  func continuing() throws {
    var (first, second, third, reader) = (writer(), writer(), writer(), reader)
    let opening = first.fit(part(1))
    _ = try reader.open(QueuePiece(data: try first.seal(opening)))
    let asked = try ask(first)
    let resumed = try second.resume(from: asked.state, answer: answer("true", to: asked.question))
    #expect(
      resumed == Resumption(state: Payload(text: "draft"), answer: "true", answerSchema: "{}"))
    let again = try third.resume(from: second.seal(state: nil).flatMap(\.data), answer: [])
    #expect(again == Resumption(answer: "true") && third.questions == 1)
    let whole = third.fit(Piece(form: 1, data: [2], isLast: true))
    let end = try reader.open(QueuePiece(index: 1, data: try third.seal(whole), last: true))
    #expect(!end.restarts && end.pieces.map(\.form) == [1 | Piece.streamed])
  }

  @Test("A state opens only with its request, both keys, and the answer to its own question")
  func binding() throws {
    let (asked, other) = (try ask(writer()), try ask(writer()))
    let right = try answer("true", to: asked.question)
    let moved = try right.prefix(8) + answer("true", to: other.question).dropFirst(8)
    let cases: [(ResultWriter, [UInt8])] = [
      (writer(), right), (writer(), []), (writer(), Array(moved)), (writer(queueKey: 9), right),
      (writer(agreementKey: 9), right), (writer(request: 9), right),
    ]
    let opens = cases.map { writer, answer in
      var writer = writer
      return (try? writer.resume(from: asked.state, answer: answer)) != nil
    }
    #expect(opens == [true, false, false, false, false, false])
  }

  @Test("Yes and no have one size, and a mistyped id gets no answer")
  func answers() throws {
    let question = try ask(writer()).question
    #expect(try answer("true", to: question).count == answer("false", to: question).count)
    for id in ["", "zz", String(question.id.reversed()), question.id + "00"] {
      #expect((try? reader.seal(answer: [49], by: nil, to: id)) == nil)
    }
  }

  @Test("The largest state fits into its pieces, with the largest schema")
  func largest() throws {
    var writer = writer()
    let pieces = try writer.seal(
      CallQuestion(schema: String(repeating: " ", count: Limits.queuePieceBytes)),
      state: Payload([UInt8](repeating: 0, count: Limits.queueStateBytes)))
    #expect(pieces.count == Limits.queueStatePieces + 1)
  }

  /// The parts 1 to 5, of which the middle three are a bundle.
  private func attempt() throws -> [QueuePiece] {
    var (writer, bundle) = (writer(), PieceBundle())
    for number: UInt8 in 2...4 { bundle.add(part(number)) }
    return try [part(1), bundle.carrier, part(5, isLast: true)].enumerated().map { index, piece in
      QueuePiece(index: UInt32(index), data: try writer.seal(piece), last: piece.isLast)
    }
  }

  @Test("A cursor goes on after its part, and never into another attempt", arguments: 1...5)
  func cursors(after count: Int) throws {
    let (own, other) = (try attempt(), try attempt())
    var (first, later) = (reader, reader)
    let cursors = try own.flatMap { try first.open($0).cursors }
    let index = Int(try later.resume(after: #require(cursors[count - 1])).index)
    var (restarted, restored) = (later, later)
    let rest = try own[index...].map { try later.open($0) }
    #expect(rest.flatMap(\.pieces).flatMap(\.data) == Array([1, 2, 3, 4, 5].dropFirst(count)))
    #expect(rest.last?.pieces.last?.isLast == true && !rest.contains { $0.restarts })
    let anew = try restarted.open(other[0])
    #expect(anew.restarts && anew.pieces.count == 1)
    let spliced = try? restored.open(other[index])
    #expect(spliced?.restarts != false)
  }

  @Test(
    "A stream's reader gets no question about other parts than it has shown",
    arguments: [[], [9], [1], [1, 2]] as [[UInt8]])
  func otherDraft(parts: [UInt8]) throws {
    var reader = ResultReader(keys, mayRestart: false)
    for (name, numbers) in [[1, 2], parts].enumerated() {
      var writer = writer()
      _ = reader.noteResult(named: UInt64(name))
      for (index, number) in numbers.enumerated() {
        _ = try reader.open(QueuePiece(index: UInt32(index), data: try writer.seal(part(number))))
      }
    }
    var asker = writer()
    let sealed = try asker.seal(CallQuestion(value: "1"), state: nil).last!.data
    #expect(((try? reader.open(question: sealed)) != nil) == (parts == [1, 2]))
  }

  @Test("A relay cannot hide replays among the starts that questions explain")
  func replays() {
    var replays = ReplayGuard()
    let head = CallHead(submission: 8, deadlineUnix: 100, replayLimitUnix: 100)
    let verdicts = [1, 2].map { replays.begin(head, lease: $0, attempt: 1, answers: 3, at: 50) }
    #expect(verdicts == [.starts(attempt: 4), .starts(attempt: 5)])
  }

  @Test("A state waits for the end of a payload, and is confirmed only with its last piece")
  func saves() {
    var saves = LeaseSaves(canSave: true, isAnswered: false)
    saves.isInPayload = true
    saves.add(nil)
    let early = saves.next()
    saves.isInPayload = false
    let due = saves.next()
    #expect(early == .none && due == .some(nil))
    for role: QueueRole in [.unspecified, .state, .stateEnd, .stateEnd] { saves.noteSent(role) }
    let confirmed = [saves.receiveStored(2), saves.receiveStored(2)]
    #expect(confirmed == [0, 2])
  }
}
