package import AgentBase
import Base
import BaseCrypto
package import ChannelMessages
import MLSCrypto

/// Opens the pieces of a result. When another attempt begins, a reader that cannot start over gets only what is new, and only
/// if the attempt repeats what it has.
package struct ResultReader {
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

  package init(_ keys: CallKeys, mayRestart: Bool) {
    candidates = keys.resultKeys.map { PieceChain(key: Secret($0), id: keys.id) }
    chain = candidates[0]
    mayBeOfOtherGeneration = keys.hasGenerations
    self.mayRestart = mayRestart
  }

  package func open(progress: [UInt8]) -> Payload? {
    candidates.compactMap { $0.open(progress: progress) }.first
  }

  private mutating func decrypt(_ sealed: QueuePiece) throws(AgentError) -> Piece {
    for var candidate in sealed.index == 0 ? candidates : [chain] {
      guard let piece = try? candidate.open(sealed.data[...], isLast: sealed.last) else { continue }
      chain = candidate
      return piece
    }
    guard sealed.index == 0, mayBeOfOtherGeneration else {
      throw AgentError(.mls, "damaged", "the result of the call cannot be decrypted")
    }
    throw AgentError(
      .auth, "credential_outdated",
      "the result of the call cannot be decrypted: a process with another generation of the credential has made the call, "
        + "or the result is damaged",
      remedy: "ask again with a credential that has that generation")
  }

  /// Returns the pieces that are new to the program. If there are any, each is answered by `take`.
  package mutating func open(_ sealed: QueuePiece) throws(AgentError) -> (
    restarts: Bool, pieces: [Piece]
  ) {
    let restarts = sealed.index == 0 && chain.count > 0
    if restarts {
      if present.count > earlier.count { earlier = present }
      present = Transcript()
    }
    guard var pieces = PieceBundle.unpack(try decrypt(sealed)) else {
      throw AgentError(.mls, "damaged", "the result of the call has a malformed bundle of parts")
    }
    if !mayRestart, !pieces[0].isFailure { pieces.removeFirst(try countRepeated(in: pieces)) }
    if !pieces.isEmpty, !sealed.last { untaken.append(pieces.count) }
    return (restarts && mayRestart, pieces)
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
      if !piece.isLast { present.add(piece) }
      guard isRepeated else { continue }
      guard !piece.isLast, present.count < earlier.count || present == earlier else {
        throw AgentError(
          .runtime, "stream_diverged",
          "another worker has taken the call over, and its result begins differently",
          remedy: "discard the parts so far, and call again")
      }
      repeated += 1
    }
    return repeated
  }
}

/// Stands for a sequence of pieces in a few kilobytes. Small pieces are hashed many at a time.
private struct Transcript: Equatable {
  private static let blockBytes = 2 << 10
  private(set) var count: Int64 = 0
  private var hash: [UInt8] = []
  private var unhashed: [UInt8] = []

  mutating func add(_ piece: Piece) {
    let suite = CipherSuite.calls
    let length = UInt8(clamping: piece.data.count)
    count += 1
    unhashed.append(piece.form)
    unhashed.append(length)
    unhashed += length < .max ? piece.data : suite.hash(piece.data)
    guard unhashed.count >= Self.blockBytes else { return }
    hash = suite.hash(hash + suite.hash(exchange(&unhashed, with: [])))
  }
}
