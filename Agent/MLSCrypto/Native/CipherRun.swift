internal import Base
internal import BaseCrypto
internal import CLibcrypto
internal import Glibc

extension CipherSuite {
  func encrypt(
    _ key: Secret, _ nonce: [UInt8], _ associated: [UInt8], _ plaintext: UnsafeRawBufferPointer,
    into out: UnsafeMutableRawBufferPointer
  ) -> Bool {
    CipherRun.perform { cipher in
      cipher.begin(parts, key, nonce, associated, encrypts: true)
        && cipher.update(plaintext, into: out.octets) && cipher.finish()
        && cipher.control(EVP_CTRL_AEAD_GET_TAG, Self.tagBytes, out.baseAddress! + plaintext.count)
    }
  }

  func decrypt(
    _ key: Secret, _ nonce: [UInt8], _ associated: [UInt8], _ sealed: UnsafeRawBufferPointer,
    into out: UnsafeMutableRawBufferPointer
  ) -> Bool {
    let count = sealed.count - Self.tagBytes
    let tag = UnsafeMutableRawPointer(mutating: sealed.baseAddress! + count)
    return CipherRun.perform { cipher in
      cipher.begin(parts, key, nonce, associated, encrypts: false)
        && cipher.update(UnsafeRawBufferPointer(rebasing: sealed[..<count]), into: out.octets)
        && cipher.control(EVP_CTRL_AEAD_SET_TAG, Self.tagBytes, tag) && cipher.finish()
    }
  }

  /// Lets this thread use one cipher context for all that `work` seals and opens. Its last key is wiped when `work` returns.
  package static func sharingOneContext(_ work: () -> Void) {
    let outer: UnsafeMutableRawPointer? = pthread_getspecific(CipherRun.shared)
    var cipher = CipherRun()
    withUnsafeMutablePointer(to: &cipher) { place in
      pthread_setspecific(CipherRun.shared, place)
      work()
      pthread_setspecific(CipherRun.shared, outer)
    }
  }
}

/// Encryptions and decryptions in libcrypto, one after the other. Each step returns whether it has succeeded.
private struct CipherRun: ~Copyable {
  /// Names each thread's pointer to the value of `sharingOneContext`.
  static let shared: pthread_key_t = {
    var key = pthread_key_t()
    invariant(pthread_key_create(&key, nil) == 0, "cannot create a key for thread-local data")
    return key
  }()

  /// Made at the first use. Freeing it wipes its key.
  private var context: OpaquePointer?
  /// The algorithm that `context` is ready for.
  private var algorithm: OpaquePointer?

  deinit { EVP_CIPHER_CTX_free(context) }

  /// Runs one encryption or decryption, in the thread's shared context if it has one.
  static func perform(_ steps: (inout CipherRun) -> Bool) -> Bool {
    var own = CipherRun()
    let isDone: Bool =
      if let place = pthread_getspecific(shared) {
        steps(&place.assumingMemoryBound(to: CipherRun.self).pointee)
      } else {
        steps(&own)
      }
    if !isDone { ERR_clear_error() }
    return isDone
  }

  /// Sets the key and the nonce anew, so nothing of an earlier run has an effect.
  mutating func begin(
    _ parts: SuiteParts, _ key: Secret, _ nonce: [UInt8], _ associated: [UInt8], encrypts: Bool
  ) -> Bool {
    context = context ?? EVP_CIPHER_CTX_new()
    guard let context else { return false }
    let wanted: OpaquePointer = Algorithms.shared.cipher(parts.cipher)
    // Naming an algorithm makes libcrypto allocate its state again.
    let change: OpaquePointer? = wanted == algorithm ? nil : wanted
    let status = key.withUnsafeBytes { key in
      EVP_CipherInit_ex2(
        context, change, key.baseAddress?.assumingMemoryBound(to: UInt8.self), nonce,
        encrypts ? 1 : 0, nil)
    }
    algorithm = status == 1 ? wanted : nil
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
