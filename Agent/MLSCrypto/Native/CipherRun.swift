internal import BaseCrypto
internal import CLibcrypto

extension CipherSuite {
  func encrypt(
    _ key: Secret, _ nonce: [UInt8], _ associated: [UInt8], _ plaintext: UnsafeRawBufferPointer,
    into out: UnsafeMutableRawBufferPointer
  ) -> Bool {
    let cipher = CipherRun()
    let isDone =
      cipher.begin(parts, key, nonce, associated, encrypts: true)
      && cipher.update(plaintext, into: out.octets) && cipher.finish()
      && cipher.control(EVP_CTRL_AEAD_GET_TAG, Self.tagBytes, out.baseAddress! + plaintext.count)
    if !isDone { ERR_clear_error() }
    return isDone
  }

  func decrypt(
    _ key: Secret, _ nonce: [UInt8], _ associated: [UInt8], _ sealed: UnsafeRawBufferPointer,
    into out: UnsafeMutableRawBufferPointer
  ) -> Bool {
    let count = sealed.count - Self.tagBytes
    let tag = UnsafeMutableRawPointer(mutating: sealed.baseAddress! + count)
    let cipher = CipherRun()
    let isDone =
      cipher.begin(parts, key, nonce, associated, encrypts: false)
      && cipher.update(UnsafeRawBufferPointer(rebasing: sealed[..<count]), into: out.octets)
      && cipher.control(EVP_CTRL_AEAD_SET_TAG, Self.tagBytes, tag) && cipher.finish()
    if !isDone { ERR_clear_error() }
    return isDone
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
