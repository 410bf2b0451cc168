import BaseCrypto
import ClusterMessages
import ControlPlane
import NodeCore
import PeerRpc
import SlotStore
import Token

// How nodes read each other's history.
extension RevocationHistory {
  /// Reads all pages of a node's history, or of this node's own. `done` on loop 0.
  func fetch(
    from peer: NodeID, since: Instant, continuing earlier: RevokedAnswer? = nil,
    _ done: @escaping @Sendable (Result<RevokedAnswer, Fault>) -> Void
  ) {
    // The question names no base: `spreadHighestBase` does, once it is found to be nobody's.
    let question = RevokedQuestion(since: since, highest: 0, after: earlier?.next ?? [])
    ask(peer, question) { [self] result in
      guard case .success(let page) = result else { return done(result) }
      var answer = page
      answer.lines = (earlier?.lines ?? []) + page.lines
      if answer.next == nil { return done(.success(answer)) }
      fetch(from: peer, since: since, continuing: answer, done)
    }
  }

  private func ask(
    _ peer: NodeID, _ question: RevokedQuestion,
    _ done: @escaping @Sendable (Result<RevokedAnswer, Fault>) -> Void
  ) {
    guard peer != host.own else {
      return node.store.read { [loop] store in
        let result = Result { () throws(Fault) in
          var answer = RevokedAnswer()
          try Self.fill(&answer, question, from: store)
          return answer
        }
        loop.post { done(result) }
      }
    }
    host.calls.call(peer, .ended, question.encoded, timeout: .seconds(2), on: loop) {
      [log = node.log] result in
      done(
        result.map { bytes in
          if let answer = try? RevokedAnswer(decoding: bytes) { return answer }
          log.error("cannot read a node's revocations", ["from": .of("\(peer)")])
          return RevokedAnswer(lacksSince: question.since)
        })
    }
  }

  // MARK: answering

  func serve(_ bytes: [UInt8], from peer: NodeID, _ reply: @escaping ClusterCalls.Reply) {
    guard let question = try? RevokedQuestion(decoding: bytes) else {
      return reply(.failure(Fault(.badRequest)))
    }
    var answer = RevokedAnswer()
    let hasReadLog: Bool = tokens.revocations.board.wasWhole(peer)
    // The disk of the node that answers may have been put back itself, and what it heard in between
    // with it.
    if let own = node.restoration.value, own.begun > question.since, !hasReadLog {
      answer.lacksSince = own.taken
    }
    answer.signingKeys = node.signing.value.encoded
    host.loop.post { [self, answer] in
      let lacks = !hasReadLog && host.proof.mayHaveLostData(since: question.since)
      node.store.read { [self] store in
        do throws(Fault) {
          var answer = answer
          if lacks { answer.lacksSince = answer.lacksSince ?? question.since }
          answer.highest = try node.note(highest: question.highest)
          if question.since < .distantFuture { try Self.fill(&answer, question, from: store) }
          if host.node(olderThan: .restrictedTokens) != nil {
            answer.lines = answer.lines.withoutGuests
          }
          reply(.success(answer.encoded))
        } catch {
          reply(.failure(error))
        }
      }
    }
  }

  private static func fill(
    _ answer: inout RevokedAnswer, _ question: RevokedQuestion, from store: Store
  ) throws(Fault) {
    if let dropped = try store.get(.meta, key: RevokedRows.droppedKey),
      question.since < Instant(nanoseconds: Int64(bigEndianBytes: dropped))
    {
      answer.lacksSince = answer.lacksSince ?? question.since
    }
    let from = question.after.isEmpty ? RevokedRows.prefix : question.after
    guard from.starts(with: RevokedRows.prefix) else { throw Fault(.badRequest) }
    try unsafe store.scan(.meta, from: from + [0], to: Store.after(prefix: RevokedRows.prefix)) {
      key, value in
      let value = unsafe [UInt8](value)
      if value.count > 8, RevokedRows.heard(value) >= question.since,
        let line = RevokedRows.line(value)
      {
        answer.lines.append(line)
      }
      if answer.lines.count == RevocationLog.pageLines { answer.next = unsafe [UInt8](key) }
      return answer.next == nil
    }
  }
}

/// The question of a node that may have lost revocations to each other one: what ended since.
///
///     question   u8 version, 1 · i64 since · u64 highest base known · u32 length, key of the last row that came
///     answer     u8 version, 1 · i64 since when something may be missing, 0: nothing is · u64 highest base known ·
///                u8 there is more · u32 length, key of the last row · u32 length, signing keys · u32 length, a `RevocationPage`
struct RevokedQuestion: Equatable, Sendable {
  var since: Instant
  var highest: UInt64
  var after: [UInt8] = []

  var encoded: [UInt8] { [1] + wireBytes(since, highest) + counted(after) }
}

extension RevokedQuestion {
  init(decoding bytes: [UInt8]) throws(ReadError) {
    self = try bytes.readWhole { r throws(ReadError) in
      try r.expect(1)
      return try Self(since: r.get(), highest: r.get(), after: counted(in: &r))
    }
  }
}

struct RevokedAnswer: Sendable {
  /// The time since when endings may be missing in this answer; nil: it has all of them.
  var lacksSince: Instant?
  var highest: UInt64 = 0
  /// The place to ask on from; nil: this was the last page.
  var next: [UInt8]?
  var signingKeys: [UInt8] = []
  var lines: [RevocationLine] = []

  var encoded: [UInt8] {
    let page = RevocationPage(epoch: 0, from: 0, to: 1, lines: lines, more: false).encoded
    var bytes: [UInt8] = [1]
    bytes += bigEndianBytes(lacksSince?.nanoseconds ?? 0)
    bytes += bigEndianBytes(highest)
    bytes.append(next == nil ? 0 : 1)
    bytes += counted(next ?? [])
    bytes += counted(signingKeys)
    bytes += counted(page)
    return bytes
  }
}

extension RevokedAnswer {
  init(decoding bytes: [UInt8]) throws(ReadError) {
    self = try bytes.readWhole { r throws(ReadError) in
      try r.expect(1)
      let (lacks, highest) = try (r.get(Instant.self), r.get(UInt64.self))
      let (more, next) = try (r.get(Bool.self), counted(in: &r))
      return try Self(
        lacksSince: lacks == .zero ? nil : lacks, highest: highest, next: more ? next : nil,
        signingKeys: counted(in: &r), lines: RevocationPage(decoding: counted(in: &r)).lines)
    }
  }
}

private func counted(_ bytes: [UInt8]) -> [UInt8] { bigEndianBytes(UInt32(bytes.count)) + bytes }
private func counted(in r: inout ByteReader) throws(ReadError) -> [UInt8] {
  try r.array(Int(r.get(UInt32.self)))
}
