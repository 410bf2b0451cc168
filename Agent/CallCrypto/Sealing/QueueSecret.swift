package import Base
import BaseCrypto
import ChannelMessages
import MLSCrypto

private let suite = CipherSuite.calls

/// One generation of a queue's secret, and the keys that derive from it (docs/specification/queue-keys.md).
struct QueueSecret {
  let secret: Secret
  /// Signs the queue's keys. All generations have the identity of the first.
  let identity: SignatureKey
  /// The long-term key with which callers agree on a key that authenticates their requests.
  let agreement: KeyPair
  private let queue: QueueName
  private let wrapping: Secret

  init(_ secret: Secret, of queue: QueueName, identity: SignatureKey? = nil) throws(CryptoFault) {
    self.secret = secret
    self.queue = queue
    self.identity =
      if let identity { identity } else {
        try SignatureKey(suite, suite.expand(secret, label: "queue identity"))
      }
    agreement = try suite.deriveKeyPair(suite.expand(secret, label: "queue agreement"))
    wrapping = suite.expand(secret, label: "queue wrap", count: suite.keyBytes)
  }

  func makeKey(number: UInt64, at seconds: Int64) throws(CryptoFault) -> QueueKey {
    let pair = try suite.generateKeyPair()
    let nonce = Random.bytes(suite.nonceBytes)
    var key = QueueKey(
      id: Random.uint64() | 1, number: number, publicKey: pair.publicKey, createdUnix: seconds)
    key.signature = try identity.sign("posthouse queue key", key.signed(for: queue))
    let wrapped = try unsafe pair.secret.withUnsafeBytes { bytes throws(CryptoFault) in
      try unsafe suite.seal(wrapping, nonce: nonce, associated: key.signed(for: queue), bytes)
    }
    key.wrapped = nonce + wrapped
    return key
  }

  func unwrap(_ key: QueueKey) throws(CryptoFault) -> KeyPair {
    guard key.wrapped.count > suite.nonceBytes else { throw .notAuthentic }
    let secret = try suite.open(
      wrapping, nonce: Array(key.wrapped.prefix(suite.nonceBytes)),
      associated: key.signed(for: queue),
      Array(key.wrapped.dropFirst(suite.nonceBytes)))
    return KeyPair(publicKey: key.publicKey, secret: secret)
  }
}

extension QueueKey {
  package func signed(for queue: QueueName) -> [UInt8] {
    var content = bigEndianBytes(id) + bigEndianBytes(number)
    content += bigEndianBytes(UInt64(bitPattern: createdUnix))
    return content + suite.hash(publicKey) + Array(queue.description.utf8)
  }

  func isSigned(by identity: [UInt8], for queue: QueueName) -> Bool {
    SignedContent(signed(for: queue), "posthouse queue key", signature, by: identity).isValid(suite)
  }
}
