public import BaseCrypto

public enum CryptoFault: Error, Equatable, Sendable { case badKey, notAuthentic, library }

public struct KeyPair: Sendable {
  public var publicKey: [UInt8]
  public var secret: Secret

  @_silgen_name("host_key_pair")
  public init(publicKey: [UInt8], secret: Secret)
}

/// Cipher suite 1 of RFC 9420: SHA-256, HKDF, AES-128-GCM, and HPKE with X25519.
public enum CipherSuite: Sendable {
  case x25519Aes128Ed25519

  public var keyBytes: Int { 16 }
  public var nonceBytes: Int { 12 }
  public var publicKeyBytes: Int { 32 }

  @_silgen_name("host_hash")
  public func hash(_ content: [UInt8]) -> [UInt8]

  @_silgen_name("host_mac")
  public func mac(_ key: Secret, after head: [UInt8], _ content: ArraySlice<UInt8>) -> [UInt8]

  @_silgen_name("host_extract")
  public func extract(salt: Secret?, _ material: Secret?) -> Secret

  @_silgen_name("host_expand")
  public func expand(_ secret: Secret, label: String, context: [UInt8] = [], count: Int? = nil)
    -> Secret

  @_silgen_name("host_seal")
  public func seal(
    _ key: Secret, nonce: [UInt8], associated: [UInt8], _ plaintext: UnsafeRawBufferPointer
  ) throws(CryptoFault) -> [UInt8]

  @_silgen_name("host_seal_in_place")
  public func seal(
    _ key: Secret, nonce: [UInt8], associated: [UInt8], _ buffer: inout [UInt8], from start: Int)
    throws(CryptoFault)

  @_silgen_name("host_open")
  public func open(_ key: Secret, nonce: [UInt8], associated: [UInt8], _ ciphertext: [UInt8])
    throws(CryptoFault) -> Secret

  @_silgen_name("host_open_payload")
  public func openPayload(
    _ key: Secret, nonce: [UInt8], associated: [UInt8], _ ciphertext: ArraySlice<UInt8>
  ) throws(CryptoFault) -> [UInt8]

  @_silgen_name("host_derive_key_pair")
  public func deriveKeyPair(_ material: Secret) throws(CryptoFault) -> KeyPair

  @_silgen_name("host_generate_key_pair")
  public func generateKeyPair() throws(CryptoFault) -> KeyPair

  @_silgen_name("host_export_secret")
  public func exportSecret(to receiver: [UInt8], label: String) throws(CryptoFault) -> (
    encapsulated: [UInt8], secret: Secret
  )

  @_silgen_name("host_import_secret")
  public func importSecret(_ encapsulated: [UInt8], with own: KeyPair, label: String)
    throws(CryptoFault) -> Secret
}

/// Makes signatures with a label (RFC 9420 section 5.1.2).
public struct SignatureKey: Sendable {
  public let publicKey: [UInt8]

  @_silgen_name("host_signature_key")
  public init(_ suite: CipherSuite, _ secret: Secret) throws(CryptoFault)

  @_silgen_name("host_sign")
  public func sign(_ label: String, _ content: [UInt8]) throws(CryptoFault) -> [UInt8]
}

public struct SignedContent: Sendable {
  @_silgen_name("host_signed_content")
  public init(_ content: [UInt8], _ label: String, _ signature: [UInt8], by publicKey: [UInt8])

  @_silgen_name("host_verify")
  public func isValid(_ suite: CipherSuite) -> Bool
}
