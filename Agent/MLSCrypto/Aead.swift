public import BaseCrypto

// The AEAD of a suite: the ciphertext has the tag (16 bytes) behind it.
extension CipherSuite {
  static let tagBytes = 16

  public func seal(
    _ key: Secret, nonce: [UInt8], associated: [UInt8], _ plaintext: UnsafeRawBufferPointer
  ) throws(CryptoFault) -> [UInt8] {
    var out = [UInt8](repeating: 0, count: plaintext.count + Self.tagBytes)
    let isDone = out.withUnsafeMutableBytes { encrypt(key, nonce, associated, plaintext, into: $0) }
    guard isDone else { throw .library }
    return out
  }

  /// Encrypts the buffer from `start` on in its place, and appends the tag.
  public func seal(
    _ key: Secret, nonce: [UInt8], associated: [UInt8], _ buffer: inout [UInt8], from start: Int
  ) throws(CryptoFault) {
    let end = buffer.count
    buffer += repeatElement(0, count: Self.tagBytes)
    let isDone = buffer.withUnsafeMutableBytes { all in
      encrypt(
        key, nonce, associated, UnsafeRawBufferPointer(rebasing: all[start..<end]),
        into: UnsafeMutableRawBufferPointer(rebasing: all[start...]))
    }
    guard isDone else { throw .library }
  }

  public func seal(
    _ key: Secret, nonce: [UInt8], associated: [UInt8], _ plaintext: [UInt8]
  ) throws(CryptoFault) -> [UInt8] {
    let result = plaintext.withUnsafeBytes { bytes in
      Result { () throws(CryptoFault) in
        try seal(key, nonce: nonce, associated: associated, bytes)
      }
    }
    return try result.get()
  }

  /// - Throws: `notAuthentic` when any byte of key, nonce, associated data or ciphertext differs.
  public func open(
    _ key: Secret, nonce: [UInt8], associated: [UInt8], _ ciphertext: [UInt8]
  ) throws(CryptoFault) -> Secret {
    guard ciphertext.count >= Self.tagBytes else { throw .notAuthentic }
    var isDone = false
    let plaintext = Secret(count: ciphertext.count - Self.tagBytes) { out in
      isDone = ciphertext.withUnsafeBytes { decrypt(key, nonce, associated, $0, into: out) }
    }
    guard isDone else { throw .notAuthentic }
    return plaintext
  }

  /// The same as `open` for a plaintext that goes to the program, and so need not be wiped.
  public func openPayload(
    _ key: Secret, nonce: [UInt8], associated: [UInt8], _ ciphertext: ArraySlice<UInt8>
  ) throws(CryptoFault) -> [UInt8] {
    guard ciphertext.count >= Self.tagBytes else { throw .notAuthentic }
    var isDone = false
    let plaintext = [UInt8](unsafeUninitializedCapacity: ciphertext.count) { buffer, count in
      let out = UnsafeMutableRawBufferPointer(buffer)
      isDone = ciphertext.withUnsafeBytes { decrypt(key, nonce, associated, $0, into: out) }
      count = isDone ? ciphertext.count - Self.tagBytes : 0
    }
    guard isDone else { throw .notAuthentic }
    return plaintext
  }
}
