package import BaseCrypto
import MLSCrypto

/// The key of one call's saved states. It derives from the private key that the request is sealed to, so the caller cannot read a
/// state, and from the request's first piece, so a state opens only with the request that has led to it.
package struct StateKey {
  private let queueKey: Secret
  private let firstPiece: [UInt8]

  package init(queueKey: Secret, firstPiece: [UInt8]) {
    self.queueKey = queueKey
    self.firstPiece = firstPiece
  }

  /// Most calls have no state, so the key is derived only here.
  func chain(ofCall id: [UInt8]) -> PieceChain {
    let suite: CipherSuite = CipherSuite.calls
    let key: Secret = suite.expand(
      queueKey, label: "call state", context: suite.hash(firstPiece), count: suite.keyBytes)
    return PieceChain(key: key, id: id)
  }
}
