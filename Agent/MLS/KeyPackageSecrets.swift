public import BaseCrypto
public import MLSCrypto

/// A key package of this agent with its private keys, which are used once and then dropped.
public struct KeyPackageSecrets: Sendable {
  public let package: KeyPackage
  public let signatureKey: SignatureKey
  let initKey: KeyPair
  let leafKey: KeyPair

  /// Lifetime in seconds since 1970. Begin an hour early: other members' clocks may be behind, and other libraries refuse a
  /// lifetime that begins in the current second.
  public init(
    _ signatureKey: SignatureKey, credential: Credential, notBefore: UInt64, notAfter: UInt64,
    capabilities: Capabilities = Capabilities(), extensions: [Extension] = [],
    leafExtensions: [Extension] = []
  ) throws(MLSError) {
    let suite = try CipherSuite.supported(signatureKey.suite.rawValue)
    let (initKey, leafKey) = try mls("key package") { () throws(CryptoFault) in
      (try suite.generateKeyPair(), try suite.generateKeyPair())
    }
    var leaf = LeafNode(
      encryptionKey: leafKey.publicKey, signatureKey: signatureKey.publicKey,
      credential: credential, capabilities: capabilities,
      source: .keyPackage(notBefore: notBefore, notAfter: notAfter), extensions: leafExtensions)
    try leaf.sign(with: signatureKey)
    var package = KeyPackage(
      suite: suite, initKey: initKey.publicKey, leaf: leaf, extensions: extensions)
    try package.sign(with: signatureKey)
    self.init(package, signatureKey, initKey: initKey, leafKey: leafKey)
  }

  /// A key package that was made earlier, with its raw private keys.
  public init(
    _ package: KeyPackage, signatureKey: SignatureKey, initSecret: Secret, leafSecret: Secret
  ) throws(MLSError) {
    self.init(
      package, signatureKey, initKey: KeyPair(publicKey: package.initKey, secret: initSecret),
      leafKey: KeyPair(publicKey: package.leaf.encryptionKey, secret: leafSecret))
    let suite = signatureKey.suite
    let halves = try mls("key package") { () throws(CryptoFault) in
      [try suite.publicKey(of: initSecret), try suite.publicKey(of: leafSecret)]
    }
    guard halves == [package.initKey, package.leaf.encryptionKey],
      signatureKey.publicKey == package.leaf.signatureKey
    else {
      throw .notAuthentic("key package: its private keys are others")
    }
  }

  private init(
    _ package: KeyPackage, _ signatureKey: SignatureKey, initKey: KeyPair, leafKey: KeyPair
  ) {
    self.package = package
    self.signatureKey = signatureKey
    self.initKey = initKey
    self.leafKey = leafKey
  }

  public var initSecret: Secret { initKey.secret }
  public var leafSecret: Secret { leafKey.secret }
}
