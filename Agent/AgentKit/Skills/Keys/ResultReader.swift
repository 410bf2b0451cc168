internal import BaseCrypto
internal import ChannelMessages
internal import MLSCrypto

/// Opens the pieces of a result. When another attempt begins, a reader that cannot start over gets only what is new, and only
/// if the attempt repeats what it has.
struct ResultReader {
  private var chain: PieceChain
  /// One chain for each key that the result may have: another replica may have made the call before a rotation.
  private let candidates: [PieceChain]
  private let mayBeOfOtherGeneration: Bool
  private let mayRestart: Bool
  /// The pieces that the program has, and a hash of them; the same hash of the present attempt.
  private var shown: (count: UInt32, hash: [UInt8]) = (0, [])
  private var hash: [UInt8] = []

  init(_ keys: CallKeys, mayRestart: Bool) {
    candidates = keys.resultKeys.map { PieceChain(key: Secret($0), id: keys.id) }
    chain = candidates[0]
    mayBeOfOtherGeneration = keys.hasGenerations
    self.mayRestart = mayRestart
  }

  func open(progress: [UInt8]) -> Payload? {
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

  /// `piece` nil: the program has it already.
  mutating func open(_ sealed: QueuePiece) throws(AgentError) -> (restarts: Bool, piece: Piece?) {
    let restarts = sealed.index == 0 && chain.count > 0
    if restarts { hash = [] }
    let piece = try decrypt(sealed)
    if mayRestart || piece.isFailure {
      return (restarts && mayRestart, piece)
    }
    if !piece.isLast {
      hash = ChannelEngine.suite.hash(hash + [piece.form] + ChannelEngine.suite.hash(piece.data))
    }
    if chain.count > shown.count {
      shown = (chain.count, hash)
      return (false, piece)
    }
    guard !piece.isLast, chain.count < shown.count || hash == shown.hash else {
      throw AgentError(
        .runtime, "stream_diverged",
        "another worker has taken the call over, and its result begins differently",
        remedy: "discard the parts so far, and call again")
    }
    return (false, nil)
  }
}
