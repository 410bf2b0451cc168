public import BaseCrypto

/// An agent's key for signatures, with its public half.
public struct SignatureKey: Sendable {
  private enum Signer {
    /// Seed and public key.
    case ed25519(Secret)
    case libcrypto(KeyHandle)
  }

  public let suite: CipherSuite
  public let publicKey: [UInt8]
  /// Raw: the seed of Ed25519 and Ed448, the scalar of a NIST curve.
  public let secret: Secret
  private let signer: Signer

  /// - Throws: `badKey` when the bytes are no private key of the suite.
  public init(_ suite: CipherSuite, _ secret: Secret) throws(CryptoFault) {
    self.suite = suite
    self.secret = secret
    if case .curve25519 = suite.parts.curve {
      let (publicKey, pair) = try Curve25519.signer(seed: secret)
      self.publicKey = publicKey
      signer = .ed25519(pair)
    } else {
      let name = suite.parts.signatureName
      publicKey = try suite.parts.publicHalf(secret, named: name)
      signer = .libcrypto(try suite.parts.privateKey(secret, named: name))
    }
  }

  public static func generate(_ suite: CipherSuite) throws(CryptoFault) -> SignatureKey {
    switch suite.parts.curve {
    case .curve25519: return try SignatureKey(suite, Secret.random(32))
    case .curve448: return try SignatureKey(suite, Secret.random(57))
    case .weierstrass: return try SignatureKey(suite, try suite.generateKeyPair().secret)
    }
  }

  /// `SignWithLabel` (RFC 9420 section 5.1.2). An empty label signs the content as it is, for other protocols.
  public func sign(_ label: String, _ content: [UInt8]) throws(CryptoFault) -> [UInt8] {
    let input = label.isEmpty ? content : CipherSuite.signed(label, content)
    switch signer {
    case .ed25519(let pair): return Curve25519.sign(input, with: pair)
    case .libcrypto(let key): return try key.sign(input, hash: suite.parts.signatureHash)
    }
  }
}

/// A member's key for signatures, ready for use.
public struct VerifyKey: Sendable {
  private enum Verifier {
    case ed25519([UInt8])
    case libcrypto(KeyHandle)
  }
  private let suite: CipherSuite
  private let verifier: Verifier

  public init(_ suite: CipherSuite, _ publicKey: [UInt8]) throws(CryptoFault) {
    self.suite = suite
    if case .curve25519 = suite.parts.curve {
      guard publicKey.count == Curve25519.keyBytes else { throw .badKey }
      verifier = .ed25519(publicKey)
    } else {
      verifier = .libcrypto(
        try suite.parts.publicKey(publicKey, named: suite.parts.signatureName))
    }
  }

  /// `VerifyWithLabel` (RFC 9420 section 5.1.2).
  public func isValid(_ signature: [UInt8], _ label: String, _ content: [UInt8]) -> Bool {
    let input = CipherSuite.signed(label, content)
    switch verifier {
    case .ed25519(let key): return Curve25519.isValid(signature, input, by: key)
    case .libcrypto(let key): return key.isValid(signature, input, hash: suite.parts.signatureHash)
    }
  }
}

/// A signature with everything that it is checked against.
public struct SignedContent: Sendable {
  let publicKey: [UInt8]
  let signature: [UInt8]
  let label: String
  let content: [UInt8]

  public init(_ content: [UInt8], _ label: String, _ signature: [UInt8], by publicKey: [UInt8]) {
    self.publicKey = publicKey
    self.signature = signature
    self.label = label
    self.content = content
  }

  public func isValid(_ suite: CipherSuite) -> Bool {
    guard let key = try? VerifyKey(suite, publicKey) else { return false }
    return key.isValid(signature, label, content)
  }
}

extension CipherSuite {
  static func signed(_ label: String, _ content: [UInt8]) -> [UInt8] {
    var input: [UInt8] = []
    input.reserveCapacity(content.count + 64)
    appendLabel(label, to: &input)
    appendVector(content, to: &input)
    return input
  }
}

extension SuiteParts {
  /// The name by which libcrypto knows the kind of key.
  var signatureName: String {
    switch curve {
    case .curve25519: "ED25519"
    case .curve448: "ED448"
    case .weierstrass: "EC"
    }
  }
  var exchangeName: String {
    switch curve {
    case .curve25519: "X25519"
    case .curve448: "X448"
    case .weierstrass: "EC"
    }
  }
  /// EdDSA hashes by itself.
  var signatureHash: String? {
    if case .weierstrass = curve { hash.rawValue } else { nil }
  }
}
