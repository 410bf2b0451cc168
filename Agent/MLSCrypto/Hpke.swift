public import BaseCrypto

/// A key pair of HPKE; the secret is raw, as RFC 9180 section 7.1 serializes it.
public struct KeyPair: Sendable {
  public var publicKey: [UInt8]
  public var secret: Secret
  public init(publicKey: [UInt8], secret: Secret) {
    self.publicKey = publicKey
    self.secret = secret
  }
}

/// An encrypted value with the sender's ephemeral key.
public struct HpkeSealed: Equatable, Sendable {
  public var encapsulated: [UInt8]
  public var ciphertext: [UInt8]
  public init(encapsulated: [UInt8], ciphertext: [UInt8]) {
    self.encapsulated = encapsulated
    self.ciphertext = ciphertext
  }
}

/// Texts that go into every derivation of a suite (RFC 9180 section 4), made once.
private struct HpkeNames: Sendable {
  static let all = CipherSuite.allCases.map(HpkeNames.init)
  /// Version, then the key exchange.
  let exchange: [UInt8]
  /// Version, then all algorithms.
  let suite: [UInt8]
  /// Base mode and the hash of no pre-shared key's name: how each context of a key schedule begins.
  let mode: [UInt8]

  init(_ suite: CipherSuite) {
    func bigEndian(_ value: UInt16) -> [UInt8] { [UInt8(value >> 8), UInt8(value & 255)] }
    let parts = suite.parts
    let version = Array("HPKE-v1".utf8)
    exchange = version + Array("KEM".utf8) + bigEndian(parts.kem)
    self.suite =
      version + Array("HPKE".utf8) + bigEndian(parts.kem) + bigEndian(parts.kdf)
      + bigEndian(parts.aead)
    let none = suite.extract(salt: nil, after: self.suite + Array("psk_id_hash".utf8), Secret([]))
    mode = [0] + none.withUnsafeBytes { [UInt8]($0) }
  }
}

// HPKE in base mode (RFC 9180), from a key exchange, HKDF and AEAD: libcrypto 3.0 has no HPKE of its own.
extension CipherSuite {
  private var names: HpkeNames { HpkeNames.all[Int(rawValue) - 1] }

  private func labeledExtract(
    _ id: [UInt8], salt: Secret?, _ label: String, _ material: Secret
  ) -> Secret {
    extract(salt: salt, after: id + label.utf8, material)
  }

  private func labeledExpand(
    _ id: [UInt8], _ key: Secret, _ label: String, _ info: [UInt8], _ count: Int
  ) -> Secret {
    var text: [UInt8] = []
    text.reserveCapacity(id.count + info.count + 24)
    text.append(UInt8(count >> 8))
    text.append(UInt8(count & 255))
    text += id
    text += label.utf8
    text += info
    return expand(key, info: text, count: count)
  }

  // MARK: keys

  /// `DeriveKeyPair` (RFC 9180 section 7.1.3).
  public func deriveKeyPair(_ material: Secret) throws(CryptoFault) -> KeyPair {
    let id = names.exchange
    let key = labeledExtract(id, salt: nil, "dkp_prk", material)
    guard case .weierstrass = parts.curve else {
      let secret = labeledExpand(id, key, "sk", [], parts.privateBytes)
      return KeyPair(publicKey: try publicKey(of: secret), secret: secret)
    }
    for counter in UInt8.min...UInt8.max {
      let secret = labeledExpand(id, key, "candidate", [counter], parts.privateBytes)
      // P-521 has 521 bits in 66 bytes.
      if self == .p521Aes256 { secret.withMutableBytes { $0[0] &= 1 } }
      if let publicKey = try? publicKey(of: secret) {
        return KeyPair(publicKey: publicKey, secret: secret)
      }
    }
    throw .library
  }

  public func generateKeyPair() throws(CryptoFault) -> KeyPair {
    let random = Secret.random(parts.privateBytes)
    if case .weierstrass = parts.curve { return try deriveKeyPair(random) }
    // Any bytes are a private key.
    return KeyPair(publicKey: try publicKey(of: random), secret: random)
  }

  /// The public half of an HPKE private key.
  public func publicKey(of secret: Secret) throws(CryptoFault) -> [UInt8] {
    if case .curve25519 = parts.curve { return try Curve25519.publicHalf(secret) }
    return try parts.publicHalf(secret, named: parts.exchangeName)
  }

  /// Whether the bytes are a public key of the suite that can be encrypted to.
  public func isPublicKey(_ bytes: [UInt8]) -> Bool {
    guard bytes.count == publicKeyBytes else { return false }
    // Any bytes are a point of Curve25519 or of its twist.
    if case .curve25519 = parts.curve { return true }
    return (try? parts.publicKey(bytes, named: parts.exchangeName)) != nil
  }

  private func exchange(_ own: Secret, _ other: [UInt8]) throws(CryptoFault) -> Secret {
    if case .curve25519 = parts.curve { return try Curve25519.exchange(own, other) }
    return try parts.exchange(own, other)
  }

  // MARK: key schedule

  private func sharedSecret(
    _ exchanged: Secret, _ encapsulated: [UInt8], _ receiver: [UInt8]
  ) -> Secret {
    let key = labeledExtract(names.exchange, salt: nil, "eae_prk", exchanged)
    return labeledExpand(
      names.exchange, key, "shared_secret", encapsulated + receiver, hashBytes)
  }

  /// Mode and `info` as the key schedule takes them; the same for all receivers of one kind of secret.
  func scheduleContext(_ info: [UInt8]) -> [UInt8] {
    let hash = labeledExtract(names.suite, salt: nil, "info_hash", Secret(info))
    return names.mode + hash.withUnsafeBytes { [UInt8]($0) }
  }

  private func scheduleSecret(_ shared: Secret) -> Secret {
    labeledExtract(names.suite, salt: shared, "secret", Secret([]))
  }

  private func messageKeys(
    _ shared: Secret, _ context: [UInt8]
  ) -> (key: Secret, nonce: [UInt8]) {
    let secret = scheduleSecret(shared)
    let nonce = labeledExpand(names.suite, secret, "base_nonce", context, nonceBytes)
    return (
      labeledExpand(names.suite, secret, "key", context, keyBytes),
      nonce.withUnsafeBytes { [UInt8]($0) }
    )
  }

  private func encapsulate(
    to receiver: [UInt8]
  ) throws(CryptoFault) -> (encapsulated: [UInt8], shared: Secret) {
    let ephemeral = try generateKeyPair()
    let exchanged = try exchange(ephemeral.secret, receiver)
    return (ephemeral.publicKey, sharedSecret(exchanged, ephemeral.publicKey, receiver))
  }

  private func decapsulate(
    _ encapsulated: [UInt8], with own: KeyPair
  ) throws(CryptoFault) -> Secret {
    sharedSecret(try exchange(own.secret, encapsulated), encapsulated, own.publicKey)
  }

  // MARK: sealing

  func seal(
    _ plaintext: Secret, to receiver: [UInt8], _ context: [UInt8]
  ) throws(CryptoFault) -> HpkeSealed {
    let (encapsulated, shared) = try encapsulate(to: receiver)
    let (key, nonce) = messageKeys(shared, context)
    let result = plaintext.withUnsafeBytes { bytes in
      Result { () throws(CryptoFault) in try seal(key, nonce: nonce, associated: [], bytes) }
    }
    return HpkeSealed(encapsulated: encapsulated, ciphertext: try result.get())
  }

  /// `EncryptWithLabel` (RFC 9420 section 5.1.3).
  public func seal(
    _ plaintext: Secret, to receiver: [UInt8], label: String, context: [UInt8]
  ) throws(CryptoFault) -> HpkeSealed {
    try seal(plaintext, to: receiver, scheduleContext(CipherSuite.signed(label, context)))
  }

  /// `DecryptWithLabel`.
  public func open(
    _ sealed: HpkeSealed, with own: KeyPair, label: String, context: [UInt8]
  ) throws(CryptoFault) -> Secret {
    let (key, nonce) = messageKeys(
      try decapsulate(sealed.encapsulated, with: own),
      scheduleContext(CipherSuite.signed(label, context)))
    return try open(key, nonce: nonce, associated: [], sealed.ciphertext)
  }

  // MARK: exporting

  /// A fresh secret that the holder of the private key can compute too (RFC 9420 section 8.3).
  public func exportSecret(
    to receiver: [UInt8], label: String
  ) throws(CryptoFault) -> (encapsulated: [UInt8], secret: Secret) {
    let (encapsulated, shared) = try encapsulate(to: receiver)
    return (encapsulated, exported(shared, label))
  }

  public func importSecret(
    _ encapsulated: [UInt8], with own: KeyPair, label: String
  ) throws(CryptoFault) -> Secret {
    exported(try decapsulate(encapsulated, with: own), label)
  }

  private func exported(_ shared: Secret, _ label: String) -> Secret {
    let exporter = labeledExpand(
      names.suite, scheduleSecret(shared), "exp", scheduleContext([]), hashBytes)
    return labeledExpand(names.suite, exporter, "sec", Array(label.utf8), hashBytes)
  }
}
