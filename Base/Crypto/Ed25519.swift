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
}

/// An Ed25519 key that signs.
public struct Ed25519Key: Sendable {
  /// 32 bytes: the private key of RFC 8032.
  public let seed: Secret
  public let publicKey: [UInt8]

  /// nil unless `seed` has 32 bytes.
  public init?(seed: Secret) {
    guard seed.count == Ed25519.keyBytes,
      let publicKey = RawKey.publicHalf(EVP_PKEY_ED25519, seed)
    else { return nil }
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
    guard let key = RawKey.parse(EVP_PKEY_ED25519, seed), let context = EVP_MD_CTX_new() else {
      invariantFailure("libcrypto rejects its own Ed25519 key")
    }
    defer {
      EVP_MD_CTX_free(context)
      EVP_PKEY_free(key)
    }
    invariant(
      EVP_DigestSignInit(context, nil, nil, nil, key) == 1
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
    var out = [UInt8](repeating: 0, count: 32)
    var count = out.count
    guard EVP_PKEY_get_raw_public_key(key, &out, &count) == 1, count == out.count else {
      ERR_clear_error()
      return nil
    }
    return out
  }
}
