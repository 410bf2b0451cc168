public import BaseCrypto
internal import CLibcrypto

// The AEAD of a suite: the ciphertext has the tag (16 bytes) behind it.
extension CipherSuite {
  private static let tagBytes = 16

  public func seal(
    _ key: Secret, nonce: [UInt8], associated: [UInt8], _ plaintext: UnsafeRawBufferPointer
  ) throws(CryptoFault) -> [UInt8] {
    var out = [UInt8](repeating: 0, count: plaintext.count + Self.tagBytes)
    let isDone = out.withUnsafeMutableBytes { encrypt(key, nonce, associated, plaintext, into: $0) }
    try check(isDone ? 1 : 0)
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
    try check(isDone ? 1 : 0)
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
    try check(isDone ? 1 : 0, .notAuthentic)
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
    try check(isDone ? 1 : 0, .notAuthentic)
    return plaintext
  }

  private func encrypt(
    _ key: Secret, _ nonce: [UInt8], _ associated: [UInt8], _ plaintext: UnsafeRawBufferPointer,
    into out: UnsafeMutableRawBufferPointer
  ) -> Bool {
    let cipher = CipherRun()
    return cipher.begin(parts, key, nonce, associated, encrypts: true)
      && cipher.update(plaintext, into: out.octets) && cipher.finish()
      && cipher.control(EVP_CTRL_AEAD_GET_TAG, Self.tagBytes, out.baseAddress! + plaintext.count)
  }

  private func decrypt(
    _ key: Secret, _ nonce: [UInt8], _ associated: [UInt8], _ sealed: UnsafeRawBufferPointer,
    into out: UnsafeMutableRawBufferPointer
  ) -> Bool {
    let count = sealed.count - Self.tagBytes
    let tag = UnsafeMutableRawPointer(mutating: sealed.baseAddress! + count)
    let cipher = CipherRun()
    return cipher.begin(parts, key, nonce, associated, encrypts: false)
      && cipher.update(UnsafeRawBufferPointer(rebasing: sealed[..<count]), into: out.octets)
      && cipher.control(EVP_CTRL_AEAD_SET_TAG, Self.tagBytes, tag) && cipher.finish()
  }
}

/// One encryption or decryption in libcrypto. Each step returns whether it has succeeded.
private struct CipherRun: ~Copyable {
  private let context = EVP_CIPHER_CTX_new()

  deinit { EVP_CIPHER_CTX_free(context) }

  func begin(
    _ parts: SuiteParts, _ key: Secret, _ nonce: [UInt8], _ associated: [UInt8], encrypts: Bool
  ) -> Bool {
    guard let context else { return false }
    let status = key.withUnsafeBytes { key in
      EVP_CipherInit_ex2(
        context, Algorithms.shared.cipher(parts.cipher),
        key.baseAddress?.assumingMemoryBound(to: UInt8.self), nonce, encrypts ? 1 : 0, nil)
    }
    return status == 1 && associated.withUnsafeBytes { update($0, into: nil) }
  }

  func update(_ input: UnsafeRawBufferPointer, into out: UnsafeMutablePointer<UInt8>?) -> Bool {
    var written: Int32 = 0
    let start = input.baseAddress?.assumingMemoryBound(to: UInt8.self)
    return input.isEmpty || EVP_CipherUpdate(context, out, &written, start, Int32(input.count)) == 1
  }

  func control(_ command: Int32, _ count: Int, _ bytes: UnsafeMutableRawPointer) -> Bool {
    EVP_CIPHER_CTX_ctrl(context, command, Int32(count), bytes) == 1
  }

  func finish() -> Bool {
    var written: Int32 = 0
    return withUnsafeTemporaryAllocation(of: UInt8.self, capacity: Int(EVP_MAX_BLOCK_LENGTH)) {
      EVP_CipherFinal_ex(context, $0.baseAddress, &written) == 1
    }
  }
}
