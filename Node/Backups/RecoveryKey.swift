package import Base
internal import BaseCrypto
internal import Digest

/// A recovery key decrypts backups. The operator keeps it, and nodes have only its public half.
package struct RecoveryKey: Sendable {
  /// Backups are encrypted to the public half.
  package struct Public: Sendable, Equatable {
    package let bytes: [UInt8]

    /// Returns nil unless the bytes have the length of an X25519 key.
    package init?(_ bytes: [UInt8]) {
      guard bytes.count == X25519Key.bytes else { return nil }
      self.bytes = bytes
    }

    /// The fingerprint names the key in output and logs.
    package var fingerprint: String { Text.hex(sha256(bytes).prefix(8)) }

    /// A point of small order cannot serve as a key for encryption.
    package var isUsable: Bool { X25519Key.generate().agree(with: bytes) != nil }
  }

  package static let prefix: String = "phrecovery1_"
  private static let checksumBytes: Int = 4

  let pair: X25519Key

  /// Makes a new key.
  package init() { pair = X25519Key.generate() }

  /// Reads the content of a key's file, however an editor has saved it. `source` names the file; errors never quote it.
  package init(saved: [UInt8], from source: String) throws(Fault) {
    let word: String = try SavedSecret.word(saved, from: source)
    guard word.hasPrefix(Self.prefix) else {
      throw Fault(.usage, "\(source) has no recovery key: such a key begins with \(Self.prefix)")
    }
    let mistyped: Fault = Fault(.usage, "the recovery key in \(source) is mistyped or incomplete")
    let bytes: [UInt8] = Text.base32Decode(String(word.dropFirst(Self.prefix.count))) ?? []
    guard let pair = X25519Key(secret: Secret(Array(bytes.dropLast(Self.checksumBytes)))) else {
      throw mistyped
    }
    self.pair = pair
    guard text == word else { throw mistyped }
  }

  /// The text is the secret, with a checksum.
  package var text: String {
    let secret: [UInt8] = pair.secret.withUnsafeBytes { [UInt8]($0) }
    return Self.prefix + Text.base32(secret + sha256(secret).prefix(Self.checksumBytes))
  }

  package var publicHalf: Public {
    guard let half = Public(pair.publicKey) else { invariantFailure("an X25519 key has 32 bytes") }
    return half
  }
}
