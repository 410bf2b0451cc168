internal import Base
internal import BaseCrypto
internal import Digest

/// The cipher of one file of a backup. Every file but `BACKUP` and `manifest.json` is encrypted before it reaches the backup's
/// disk. The manifest has `format` 2, the public key as `recovery_key`, and the digests of the ciphertext.
///
/// A file's header is the line `posthouse encrypted 1`, the recovery key's public half, and an ephemeral X25519 key. As in age,
/// HKDF-SHA-256 derives the file's own key from their shared secret, with the header as salt and the path in the node's folder as
/// info. ChaCha20-Poly1305 encrypts chunks of 1 MiB. A nonce is four zero bytes and the chunk's little-endian number.
///
/// Only the last chunk is shorter than `chunkBytes`, and it may be empty. So a file that is cut anywhere fails to decrypt.
struct FileCipher {
  static let chunkBytes: Int = 1 << 20
  static let sealedChunkBytes: Int = chunkBytes + ChaChaPoly.tagBytes
  static let headerBytes: Int = magic.count + 2 * X25519Key.bytes
  private static let magic: [UInt8] = Array("posthouse encrypted 1\n".utf8)

  /// The header has the magic, the recovery key's public half, and the ephemeral public key.
  let header: [UInt8]
  private let cipher: ChaChaPoly

  /// Begins a new file. Returns nil for a key that is not usable.
  init?(encrypting file: String, to key: RecoveryKey.Public) {
    let ephemeral: X25519Key = X25519Key.generate()
    guard let shared = ephemeral.agree(with: key.bytes) else { return nil }
    self.init(file, header: Self.magic + key.bytes + ephemeral.publicKey, shared: shared)
  }

  /// Only the ephemeral key is taken from the header, so that a salvage survives damage to the rest.
  init?(decrypting file: String, header found: [UInt8], with key: RecoveryKey) {
    let ephemeral: [UInt8] = Array(found.suffix(X25519Key.bytes))
    guard found.count == Self.headerBytes, let shared = key.pair.agree(with: ephemeral) else {
      return nil
    }
    self.init(file, header: Self.magic + key.pair.publicKey + ephemeral, shared: shared)
  }

  /// HKDF (RFC 5869) has the header as its salt, and the file's path as its info. One block of output is the key.
  private init(_ file: String, header: [UInt8], shared: Secret) {
    let extracted: [UInt8] = header.withUnsafeBytes { salt in
      shared.withUnsafeBytes { hmacSHA256(key: salt, $0) }
    }
    self.header = header
    cipher = ChaChaPoly(key: Secret(hmacSHA256(key: extracted, Array(file.utf8) + [1])))
  }

  /// Returns the key that a file with this beginning is encrypted to; nil if it is not encrypted.
  static func recipient(of header: [UInt8]) -> RecoveryKey.Public? {
    guard header.starts(with: magic) else { return nil }
    return RecoveryKey.Public(Array(header.dropFirst(magic.count).prefix(X25519Key.bytes)))
  }

  /// Returns nil if the chunk is not the one that was written.
  func open(_ chunk: [UInt8], index: UInt64) -> [UInt8]? {
    var plain: [UInt8] = []
    return cipher.open(chunk[...], nonce: index, into: &plain) ? plain : nil
  }

  /// Decrypts a damaged chunk, so that only the damaged bytes are wrong. A stream cipher is its own inverse.
  func salvage(_ chunk: [UInt8], index: UInt64) -> [UInt8] {
    var plain: [UInt8] = []
    cipher.seal(chunk.dropLast(ChaChaPoly.tagBytes), nonce: index, into: &plain)
    plain.removeLast(ChaChaPoly.tagBytes)
    return plain
  }

  /// The encryptor turns pieces of any size into the encrypted file.
  struct Encryptor {
    private let file: FileCipher
    /// These bytes are read, and not yet encrypted.
    private var pending: [UInt8] = []
    private var index: UInt64 = 0
    private var isFinished: Bool = false

    init(_ file: FileCipher) { self.file = file }

    /// Returns the next bytes, and none at the end. `source` does the same for the plaintext at an offset.
    mutating func next(from source: (UInt64) throws(Fault) -> [UInt8]) throws(Fault) -> [UInt8] {
      if isFinished { return [] }
      while pending.count < FileCipher.chunkBytes {
        let offset: UInt64 = index * UInt64(FileCipher.chunkBytes) + UInt64(pending.count)
        let piece: [UInt8] = try source(offset)
        if piece.isEmpty { break }
        pending += piece
      }
      let count: Int = min(pending.count, FileCipher.chunkBytes)
      var sealed: [UInt8] = index == 0 ? file.header : []
      file.cipher.seal(pending[..<count], nonce: index, into: &sealed)
      pending.removeFirst(count)
      index += 1
      isFinished = count < FileCipher.chunkBytes
      return sealed
    }
  }
}
