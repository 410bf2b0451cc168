internal import CModuleCrypto

/// Verifies signatures of Ed25519 (RFC 8032).
public enum Ed25519 {
  public static let keyBytes: Int = 32
  public static let signatureBytes: Int = 64

  /// Returns false for malformed input too.
  public static func verify(signature: [UInt8], of message: [UInt8], key: [UInt8]) -> Bool {
    key.count == keyBytes && signature.count == signatureBytes
      && module_ed25519_verify(signature, message, message.count, key)
  }

  /// The module remembers no verdicts.
  package static func verifyRecurring(signature: [UInt8], of message: [UInt8], key: [UInt8]) -> Bool
  {
    verify(signature: signature, of: message, key: key)
  }
}

/// An Ed25519 key that signs.
public struct Ed25519Key: Sendable {
  public let publicKey: [UInt8]
  /// The seed and then the public key, as libsodium takes them.
  private let pair: Secret

  /// Returns nil unless `seed` has 32 bytes.
  public init?(seed: Secret) {
    guard seed.count == Ed25519.keyBytes else { return nil }
    var publicKey = [UInt8](repeating: 0, count: Ed25519.keyBytes)
    pair = Secret(count: 2 * Ed25519.keyBytes) { out in
      seed.withUnsafeBytes {
        _ = crypto_sign_ed25519_seed_keypair(&publicKey, out.baseAddress!, $0.baseAddress!)
      }
    }
    self.publicKey = publicKey
  }

  public func sign(_ message: [UInt8]) -> [UInt8] {
    var signature = [UInt8](repeating: 0, count: Ed25519.signatureBytes)
    pair.withUnsafeBytes {
      _ = crypto_sign_ed25519_detached(
        &signature, nil, message, UInt64(message.count), $0.baseAddress!)
    }
    return signature
  }
}
