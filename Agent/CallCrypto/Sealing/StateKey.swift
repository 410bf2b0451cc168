import BaseCrypto
import MLSCrypto

/// The key of one call's saved states. It derives from the skill's private keys, so the caller cannot read a state, and from the
/// request's first piece, so a state opens only with the request that has led to it.
package struct StateKey {
  /// A state is unreadable once this key is deleted, like its request.
  let queueKey: Secret
  /// The skill's long-term key, without which a leaked queue key could forge a state.
  let agreementKey: Secret
  let firstPiece: [UInt8]

  /// Most calls have no state, so the key is derived only here.
  func chain(ofCall id: [UInt8]) -> PieceChain {
    let suite: CipherSuite = CipherSuite.calls
    let ofRequest: Secret = suite.expand(
      queueKey, label: "call state", context: suite.hash(firstPiece))
    let key: Secret = suite.expand(
      agreementKey, label: "call state", context: ofRequest.readable(0..<ofRequest.count),
      count: suite.keyBytes)
    return PieceChain(key: key, id: id)
  }
}
