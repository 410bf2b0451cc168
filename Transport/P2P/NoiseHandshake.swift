internal import Base
public import BaseCrypto
internal import Digest

/// The handshake Noise_XX_25519_ChaChaPoly_SHA256 with an empty prologue (Noise, revision 34). Three messages: the dialer's
/// first and third, the listener's second. Frames around them are `NoiseFrames`.
public struct NoiseHandshake {
  private let isDialer: Bool
  private let ownStatic: X25519Key
  private let ownEphemeral: X25519Key
  private var otherEphemeral: [UInt8] = []
  /// The other side's long-lived key; empty until it came. Proved once the handshake is whole.
  public private(set) var otherStatic: [UInt8] = []
  /// The digest of everything both sides have said.
  public private(set) var hash: [UInt8]
  private var chainingKey: Secret
  private var cipher: ChaChaPoly?
  private var nonce: UInt64 = 0
  private var turn = 0

  /// The keys are the host's: an engine has no randomness. `ephemeral` is for this handshake alone.
  public init(isDialer: Bool, static own: X25519Key, ephemeral: X25519Key) {
    self.isDialer = isDialer
    ownStatic = own
    ownEphemeral = ephemeral
    // The name has the length of a hash, so it stands for its own.
    hash = Array("Noise_XX_25519_ChaChaPoly_SHA256".utf8)
    chainingKey = Secret(hash)
    mix([])
  }

  /// All messages have been written and read.
  public var isWhole: Bool { turn == 3 }
  /// It is this side's turn to write.
  public var writesNext: Bool { !isWhole && (turn == 1) != isDialer }

  // MARK: messages

  public mutating func write(_ payload: [UInt8]) throws(PeerFault) -> [UInt8] {
    invariant(writesNext, "message \(turn + 1) of a handshake is the other side's")
    var message: [UInt8] = []
    if turn < 2 {
      message += ownEphemeral.publicKey
      mix(ownEphemeral.publicKey)
    }
    if turn == 1 { try mix(ownEphemeral, otherEphemeral) }
    if turn > 0 {
      seal(ownStatic.publicKey, into: &message)
      try mix(ownStatic, otherEphemeral)
    }
    seal(payload, into: &message)
    turn += 1
    return message
  }

  /// Returns the payload.
  public mutating func read(_ message: [UInt8]) throws(PeerFault) -> [UInt8] {
    invariant(!writesNext && !isWhole, "message \(turn + 1) of a handshake is not to be read")
    var rest = message[...]
    if turn < 2 {
      otherEphemeral = try take(X25519Key.bytes, &rest)
      mix(otherEphemeral)
    }
    if turn == 1 { try mix(ownEphemeral, otherEphemeral) }
    if turn > 0 {
      otherStatic = try open(take(X25519Key.bytes + ChaChaPoly.tagBytes, &rest)[...])
      try mix(ownEphemeral, otherStatic)
    }
    let payload = try open(rest)
    turn += 1
    return payload
  }

  private func take(_ count: Int, _ rest: inout ArraySlice<UInt8>) throws(PeerFault) -> [UInt8] {
    guard rest.count >= count else { throw .malformed("Noise") }
    defer { rest = rest.dropFirst(count) }
    return Array(rest.prefix(count))
  }

  /// The keys of the connection, once the handshake is whole.
  public consuming func finish() -> NoiseChannel {
    invariant(isWhole, "a handshake that is not complete has no keys")
    let (first, second) = derive([])
    return isDialer
      ? NoiseChannel(sending: first, receiving: second)
      : NoiseChannel(sending: second, receiving: first)
  }

  // MARK: the symmetric state (section 5.2)

  private mutating func mix(_ data: [UInt8]) { hash = sha256(hash + data) }

  private mutating func mix(_ own: X25519Key, _ other: [UInt8]) throws(PeerFault) {
    guard let shared = own.agree(with: other) else { throw .notGenuine }
    let (next, key) = derive(unsafe shared.withUnsafeBytes { unsafe [UInt8]($0) })
    chainingKey = next
    cipher = ChaChaPoly(key: key)
    nonce = 0
  }

  /// HKDF with two outputs (section 4.3).
  private func derive(_ input: [UInt8]) -> (Secret, Secret) {
    let salt = unsafe chainingKey.withUnsafeBytes { unsafe [UInt8]($0) }
    let early = hmacSHA256(key: salt, input)
    let first = hmacSHA256(key: early, [1])
    return (Secret(first), Secret(hmacSHA256(key: early, first + [2])))
  }

  private mutating func seal(_ plain: [UInt8], into message: inout [UInt8]) {
    let start = message.count
    if let cipher {
      cipher.seal(plain[...], nonce: nonce, additional: hash, into: &message)
      nonce += 1
    } else {
      message += plain
    }
    mix(Array(message[start...]))
  }

  private mutating func open(_ sealed: ArraySlice<UInt8>) throws(PeerFault) -> [UInt8] {
    var plain: [UInt8] = []
    if let cipher {
      guard cipher.open(sealed, nonce: nonce, additional: hash, into: &plain) else {
        throw .notGenuine
      }
      nonce += 1
    } else {
      plain = Array(sealed)
    }
    mix(Array(sealed))
    return plain
  }
}
