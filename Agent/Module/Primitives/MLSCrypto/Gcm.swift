internal import BaseCrypto
internal import CModuleCrypto
internal import CModuleHost
internal import ModuleHost

// The module's AEAD is AES-GCM. No suite of `forGroups` has ChaCha20-Poly1305.
//
// BearSSL's code runs in constant time. A cipher's context is wiped after use, but BearSSL's temporary values stay on the
// stack until later calls overwrite them.
extension CipherSuite {
  /// The module's cipher allocates no context, so it has none to share.
  package static func sharingOneContext(_ work: () -> Void) { work() }

  func encrypt(
    _ key: Secret, _ nonce: [UInt8], _ associated: [UInt8], _ plaintext: UnsafeRawBufferPointer,
    into out: UnsafeMutableRawBufferPointer
  ) -> Bool {
    if plaintext.baseAddress != UnsafeRawPointer(out.baseAddress) {
      out.copyMemory(from: plaintext)
    }
    return gcm(seals: true, key, nonce, associated, out.baseAddress, count: plaintext.count)
  }

  func decrypt(
    _ key: Secret, _ nonce: [UInt8], _ associated: [UInt8], _ sealed: UnsafeRawBufferPointer,
    into out: UnsafeMutableRawBufferPointer
  ) -> Bool {
    let count: Int = sealed.count - Self.tagBytes
    if out.count >= sealed.count {
      out.copyMemory(from: sealed)
      return gcm(seals: false, key, nonce, associated, out.baseAddress, count: count)
    }
    // The cipher works in place, and `out` has no space for the tag.
    return Secret(count: sealed.count) { $0.copyMemory(from: sealed) }.withMutableBytes { copy in
      guard gcm(seals: false, key, nonce, associated, copy.baseAddress, count: count) else {
        return false
      }
      out.copyMemory(from: UnsafeRawBufferPointer(rebasing: copy[..<count]))
      return true
    }
  }

  /// Seals or opens `count` bytes in place. The tag follows them.
  private func gcm(
    seals: Bool, _ key: Secret, _ nonce: [UInt8], _ associated: [UInt8],
    _ data: UnsafeMutableRawPointer?, count: Int
  ) -> Bool {
    let cipher: SuiteParts.CipherName = parts.cipher
    guard cipher != .chaCha, key.count == keyBytes, nonce.count == nonceBytes else { return false }
    return key.withUnsafeBytes { key in
      if count >= HostProcess.current.bulkBytes, cipher == .aes128 {
        let result: Int32 = host_gcm(
          seals ? 1 : 0, key.baseAddress, nonce, associated, associated.count, data, count)
        if result >= 0 { return result == 1 }
      }
      return module_gcm(
        seals, key.baseAddress, key.count, nonce, associated, associated.count, data, count)
    }
  }
}
