package import AgentBase
import Base
import BaseCrypto
package import ChannelMessages
import MLSCrypto

/// Opens the pieces of a result. When another attempt begins, a reader that cannot start over gets only what is new, and only
/// if the attempt repeats what it has.
///
/// Two attempts can bundle their parts differently, so the reader compares parts, and not sealed pieces.
package struct ResultReader {
  /// The contents of one sealed piece.
  package struct Opened {
    /// The program has to drop the pieces that it has.
    package var restarts: Bool
    /// The pieces that are new to the program. If there are any, each is answered by `take`.
    package var pieces: [Piece] = []
    /// With `givesCursors`: the place after each piece; nil: its payload goes on.
    package var cursors: [String?] = []
    package var worker: WorkerAddress?
  }

  private var chain: PieceChain
  /// One chain for each key that the result may have: another replica may have made the call before a rotation.
  private let candidates: [PieceChain]
  private let mayBeOfOtherGeneration: Bool
  private let mayRestart: Bool
  /// The pieces of the present attempt, and those that the program has from earlier ones.
  private var present = Transcript()
  private var earlier = Transcript()
  /// For each sealed piece that the program has not finished: the number of its pieces that are not taken.
  private var untaken = Fifo<Int>()
  private let givesCursors: Bool
  /// The relay's name of the present result.
  private var lease: UInt64 = 0
  /// The place after which the program goes on, until the first piece has come.
  private var start: ResultCursor?

  package init(_ keys: CallKeys, mayRestart: Bool, givesCursors: Bool = false) {
    self.givesCursors = givesCursors
    candidates = keys.resultKeys.map { PieceChain(key: Secret($0), id: keys.id) }
    chain = candidates[0]
    mayBeOfOtherGeneration = keys.hasGenerations
    self.mayRestart = mayRestart
  }

  package func open(progress: [UInt8]) -> Payload? {
    candidates.compactMap { $0.open(progress: progress) }.first
  }

  package func open(question: [UInt8]) throws(AgentError) -> Question {
    // A person would take the question to be about the parts of an earlier attempt.
    if present.count < earlier.count { throw .diverged }
    for candidate in candidates {
      if let opened = candidate.open(question: question) { return opened }
    }
    throw undecryptable("question", mayBeOutdated: mayBeOfOtherGeneration)
  }

  /// Returns the sealed answer, and its label with the user who gives it.
  package func seal(answer: [UInt8], by user: String?, to question: String) throws(AgentError) -> (
    answer: [UInt8], label: [UInt8]
  ) {
    for candidate in candidates {
      guard let sealed = candidate.seal(answer: answer, to: question) else { continue }
      return (sealed, user.flatMap { candidate.seal(answerer: $0, of: sealed) } ?? [])
    }
    throw AgentError(
      .runtime, "bad_request", "the id is not that of a question of this call",
      remedy: "copy the question's id from the call's status")
  }

  /// Precedes the first piece. Returns the place from which the relay has to send.
  package mutating func resume(after text: String) throws(AgentError) -> ResultCursor {
    for candidate in candidates {
      guard let cursor = ResultCursor(text, under: ResultCursor.key(of: candidate)) else {
        continue
      }
      chain = candidate
      chain.resume(after: cursor.index, tag: cursor.previous)
      lease = cursor.lease
      start = cursor
      return cursor
    }
    throw AgentError(
      .runtime, "bad_request", "the cursor is not one of this call",
      remedy: "read the result without a cursor")
  }

  /// Takes the relay's name of a new result. Returns whether the program has to drop its pieces at once, as the new result may
  /// begin with a question.
  package mutating func noteResult(named name: UInt64) -> Bool {
    lease = name
    beginTranscript()
    guard mayRestart, start.take() != nil || chain.count > 0 else { return false }
    chain.restart()
    return true
  }

  private mutating func beginTranscript() {
    if present.count > earlier.count { earlier = present }
    present.restart()
  }

  private mutating func decrypt(_ sealed: QueuePiece) throws(AgentError) -> Piece {
    for var candidate in sealed.index == 0 ? candidates : [chain] {
      guard let piece = try? candidate.open(sealed.data[...], isLast: sealed.last) else { continue }
      chain = candidate
      return piece
    }
    throw undecryptable("result", mayBeOutdated: sealed.index == 0 && mayBeOfOtherGeneration)
  }

  private func undecryptable(_ noun: String, mayBeOutdated: Bool) -> AgentError {
    let text: String = "the \(noun) of the call cannot be decrypted"
    guard mayBeOutdated else { return AgentError(.mls, "damaged", text) }
    return AgentError(
      .auth, "credential_outdated",
      "\(text): a process with another generation of the credential has made the call, or the \(noun) is damaged",
      remedy: "ask again with a credential that has that generation")
  }

  package mutating func open(_ sealed: QueuePiece) throws(AgentError) -> Opened {
    var restarts: Bool = sealed.index == 0 && chain.count > 0
    var known: Int = 0
    if let cursor = start.take() {
      restarts = sealed.index != cursor.index || ResultCursor.mark(of: sealed.data) != cursor.mark
      if restarts, sealed.index > 0 { throw .diverged }
      if !restarts { known = Int(cursor.taken) }
    }
    if restarts { beginTranscript() }
    let previous: [UInt8] = givesCursors && sealed.index > 0 ? chain.previous : []
    let carrier: Piece = try decrypt(sealed)
    var opened: Opened = Opened(restarts: restarts && mayRestart)
    if carrier.form == Piece.address, !carrier.isLast {
      opened.worker = WorkerAddress(bytes: carrier.data)
      return opened
    }
    guard var pieces = PieceBundle.unpack(carrier), known <= pieces.count else {
      throw AgentError(.mls, "damaged", "the result of the call has a malformed bundle of parts")
    }
    if !mayRestart, !pieces[0].isFailure { known = try countRepeated(in: pieces) }
    if givesCursors {
      opened.cursors = Array(cursors(after: pieces, in: sealed, previous)[known...])
    }
    pieces.removeFirst(known)
    if !pieces.isEmpty, !sealed.last { untaken.append(pieces.count) }
    // A program that goes on after the last piece still has to learn of the end.
    if pieces.isEmpty, sealed.last {
      pieces = [Piece(form: Piece.streamed, data: [], isLast: true)]
    }
    opened.pieces = pieces
    return opened
  }

  private func cursors(after pieces: [Piece], in sealed: QueuePiece, _ previous: [UInt8])
    -> [String?]
  {
    let key: Secret = ResultCursor.key(of: chain)
    let mark: UInt32 = ResultCursor.mark(of: sealed.data)
    return pieces.indices.map { offset in
      guard pieces[offset].form & Piece.continued == 0 else { return nil }
      let cursor: ResultCursor = ResultCursor(
        lease: lease, index: sealed.index, taken: UInt8(offset + 1), mark: mark, previous: previous)
      return cursor.text(under: key)
    }
  }

  /// The program has taken a piece. Returns whether that has finished a sealed one.
  package mutating func take() -> Bool {
    if untaken.isEmpty { return false }
    untaken[0] -= 1
    return untaken[0] == 0 && untaken.pop() != nil
  }

  /// Returns how many of the first pieces the program has from an earlier attempt, which may have bundled them differently.
  private mutating func countRepeated(in pieces: [Piece]) throws(AgentError) -> Int {
    var repeated = 0
    for piece in pieces {
      let isRepeated = present.count < earlier.count
      do { if !piece.isLast { try present.add(piece) } } catch { throw .sealing }
      guard isRepeated else { continue }
      guard !piece.isLast, present.count < earlier.count || present.matches(earlier) else {
        throw .diverged
      }
      repeated += 1
    }
    return repeated
  }
}

extension AgentError {
  fileprivate static let diverged: AgentError = AgentError(
    .runtime, "stream_diverged",
    "another worker has taken the call over, and its result begins differently",
    remedy: "discard the parts so far, and call again")
}
