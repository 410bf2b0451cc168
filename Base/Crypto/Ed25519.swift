internal import Base
internal import CLibssl

/// Ed25519 (RFC 8032): verification. `Ed25519Key` signs.
public enum Ed25519 {
  public static let keyBytes = 32
  public static let signatureBytes = 64

  /// False for anything that is not a signature of `message` under `key`, malformed input included.
  public static func verify(signature: [UInt8], of message: [UInt8], key: [UInt8]) -> Bool {
    guard key.count == keyBytes, signature.count == signatureBytes,
      let parsed = EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, nil, key, key.count)
    else {
      ERR_clear_error()
      return false
    }
    defer { EVP_PKEY_free(parsed) }
    guard let context = EVP_MD_CTX_new() else { return false }
    defer {
      EVP_MD_CTX_free(context)
      ERR_clear_error()
    }
    guard EVP_DigestVerifyInit(context, nil, nil, nil, parsed) == 1 else { return false }
    return EVP_DigestVerify(context, signature, signature.count, message, message.count) == 1
  }

  /// A valid signature takes about 100 bytes here.
  private static let verified: Memo<Void> = Memo(capacity: 4_096)

  /// Gives the verdict of `verify`, and remembers a valid signature. For those that recur, as a certificate's does.
  package static func verifyRecurring(signature: [UInt8], of message: [UInt8], key: [UInt8]) -> Bool
  {
    // The fixed lengths make the joined bytes unambiguous.
    guard key.count == keyBytes, signature.count == signatureBytes else { return false }
    struct Invalid: Error {}
    let verdict: Void? = try? verified.result(for: key + signature + message) {
      () throws(Invalid) in
      guard verify(signature: signature, of: message, key: key) else { throw Invalid() }
    }
    return verdict != nil
  }
}

/// An Ed25519 key that signs.
public struct Ed25519Key: Sendable {
  /// The key in libcrypto's form, which costs as much to make as a signature. SAFETY: libcrypto only reads the key.
  private final class Handle: @unchecked Sendable {
    let key: OpaquePointer
    init(_ key: OpaquePointer) { self.key = key }
    deinit { EVP_PKEY_free(key) }
  }

  /// 32 bytes: the private key of RFC 8032.
  public let seed: Secret
  public let publicKey: [UInt8]
  private let handle: Handle

  /// nil unless `seed` has 32 bytes.
  public init?(seed: Secret) {
    guard seed.count == Ed25519.keyBytes,
      let handle = RawKey.parse(EVP_PKEY_ED25519, seed).map(Handle.init),
      let publicKey = RawKey.publicHalf(of: handle.key)
    else { return nil }
    self.handle = handle
    self.seed = seed
    self.publicKey = publicKey
  }

  public static func generate() -> Ed25519Key {
    guard let key = Ed25519Key(seed: .random(Ed25519.keyBytes)) else {
      invariantFailure("libcrypto makes no Ed25519 key")
    }
    return key
  }

  /// 64 bytes.
  public func sign(_ message: [UInt8]) -> [UInt8] {
    var signature = [UInt8](repeating: 0, count: Ed25519.signatureBytes)
    var count = signature.count
    guard let context = EVP_MD_CTX_new() else {
      invariantFailure("libcrypto has no memory for a signature")
    }
    defer {
      EVP_MD_CTX_free(context)
      withExtendedLifetime(handle) {}
    }
    invariant(
      EVP_DigestSignInit(context, nil, nil, nil, handle.key) == 1
        && EVP_DigestSign(context, &signature, &count, message, message.count) == 1
        && count == signature.count, "libcrypto does not sign with Ed25519")
    return signature
  }
}

/// Keys that are 32 bytes and nothing else: Ed25519 and X25519.
enum RawKey {
  /// The caller frees it.
  static func parse(_ type: Int32, _ secret: Secret) -> OpaquePointer? {
    let key = secret.withUnsafeBytes {
      EVP_PKEY_new_raw_private_key(
        type, nil, $0.baseAddress?.assumingMemoryBound(to: UInt8.self), $0.count)
    }
    if key == nil { ERR_clear_error() }
    return key
  }

  static func publicHalf(_ type: Int32, _ secret: Secret) -> [UInt8]? {
    guard let key = parse(type, secret) else { return nil }
    defer { EVP_PKEY_free(key) }
    return publicHalf(of: key)
  }

  static func publicHalf(of key: OpaquePointer) -> [UInt8]? {
    var out = [UInt8](repeating: 0, count: 32)
    var count = out.count
    guard EVP_PKEY_get_raw_public_key(key, &out, &count) == 1, count == out.count else {
      ERR_clear_error()
      return nil
    }
    return out
  }
}
