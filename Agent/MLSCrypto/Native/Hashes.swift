internal import Base
internal import CLibcrypto

extension CipherSuite {
  public func hash(_ content: [UInt8]) -> [UInt8] {
    [UInt8](unsafeUninitializedCapacity: hashBytes) { out, filled in
      var count: UInt32 = 0
      let done = EVP_Digest(
        content, content.count, out.baseAddress, &count, Algorithms.shared.hash(parts.hash), nil)
      invariant(done == 1 && Int(count) == hashBytes, "libcrypto cannot hash")
      filled = hashBytes
    }
  }

  /// Writes the HMAC of `head` followed by `data`. `out` may overlap `data`.
  func hmac(
    _ key: UnsafeRawBufferPointer, after head: [UInt8], _ data: UnsafeRawBufferPointer,
    into out: UnsafeMutableRawBufferPointer
  ) {
    let mac = Hmac(parts, key)
    head.withUnsafeBytes { mac.update($0) }
    mac.finish(data, into: out)
  }
}

/// One HMAC (RFC 2104) over libcrypto's hash. Its own HMAC takes three times as long for short messages.
private struct Hmac: ~Copyable {
  private static let longestBlock = 128
  private let context: OpaquePointer
  private let hash: OpaquePointer
  private let hashBytes: Int
  private let blockBytes: Int
  private let key: UnsafeRawBufferPointer

  /// `key` stays where it is until `finish`.
  init(_ parts: SuiteParts, _ key: UnsafeRawBufferPointer) {
    guard let context = EVP_MD_CTX_new() else { invariantFailure("out of memory") }
    self.context = context
    hash = Algorithms.shared.hash(parts.hash)
    hashBytes = parts.hashBytes
    blockBytes = parts.blockBytes
    self.key = key
    begin(0x36, with: hash)
  }

  deinit { EVP_MD_CTX_free(context) }

  /// Starts a hash with the key, filled up to a block, under `pad`. `next`: nil for the same hash again.
  private func begin(_ pad: UInt8, with next: OpaquePointer?) {
    withUnsafeTemporaryAllocation(byteCount: Hmac.longestBlock, alignment: 8) { buffer in
      let block = UnsafeMutableRawBufferPointer(rebasing: buffer[..<blockBytes])
      var count = key.count
      block.initializeMemory(as: UInt8.self, repeating: 0)
      if count > block.count {
        var length: UInt32 = 0
        EVP_Digest(key.baseAddress, count, block.octets, &length, hash, nil)
        count = Int(length)
      } else if count > 0 {
        block.copyMemory(from: key)
      }
      for at in 0..<block.count { block[at] ^= pad }
      let isReady = EVP_DigestInit_ex2(context, next, nil)
      invariant(
        isReady == 1 && EVP_DigestUpdate(context, block.baseAddress, block.count) == 1,
        "libcrypto cannot begin a MAC")
      OPENSSL_cleanse(block.baseAddress, block.count)
    }
  }

  func update(_ part: UnsafeRawBufferPointer) {
    if part.count > 0 { EVP_DigestUpdate(context, part.baseAddress, part.count) }
  }

  /// The last call. `out` has room for a hash, and may be where `last` is.
  func finish(_ last: UnsafeRawBufferPointer, into out: UnsafeMutableRawBufferPointer) {
    update(last)
    var count: UInt32 = 0
    var done = EVP_DigestFinal_ex(context, out.octets, &count)
    begin(0x5c, with: nil)
    update(UnsafeRawBufferPointer(rebasing: UnsafeRawBufferPointer(out)[..<Int(count)]))
    done &= EVP_DigestFinal_ex(context, out.octets, &count)
    invariant(done == 1 && Int(count) == hashBytes, "libcrypto cannot end a MAC")
  }
}
