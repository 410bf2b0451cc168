internal import Base
public import BaseCrypto
internal import CLibcrypto

// Hashes, MACs and HKDF of a suite, with the labels of RFC 9420 section 8. Secrets go in and come out as `Secret`; no copy of
// them stays behind.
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

  /// `RefHash` (section 5.2), for references to key packages and proposals.
  public func reference(_ label: String, _ value: [UInt8]) -> [UInt8] {
    var input: [UInt8] = []
    input.reserveCapacity(value.count + 64)
    appendVector(Array(label.utf8), to: &input)
    appendVector(value, to: &input)
    return hash(input)
  }

  public func mac(_ key: Secret, _ content: [UInt8]) -> [UInt8] {
    mac(key, after: [], content[...])
  }

  /// The MAC of the content with `head` before it.
  public func mac(_ key: Secret, after head: [UInt8], _ content: ArraySlice<UInt8>) -> [UInt8] {
    [UInt8](unsafeUninitializedCapacity: hashBytes) { out, filled in
      key.withUnsafeBytes { key in
        let mac = Hmac(parts, key)
        head.withUnsafeBytes { mac.update($0) }
        content.withUnsafeBytes { mac.finish($0, into: UnsafeMutableRawBufferPointer(out)) }
      }
      filled = hashBytes
    }
  }

  /// HKDF-Extract. `nil` stands for a string of zeros.
  public func extract(salt: Secret?, _ material: Secret?) -> Secret {
    extract(salt: salt, after: [], material ?? Secret(count: hashBytes) { _ in })
  }

  /// HKDF-Extract from the material with `head` before it.
  func extract(salt: Secret?, after head: [UInt8], _ material: Secret) -> Secret {
    func run(_ salt: UnsafeRawBufferPointer) -> Secret {
      Secret(count: hashBytes) { out in
        let mac = Hmac(parts, salt)
        head.withUnsafeBytes { mac.update($0) }
        material.withUnsafeBytes { mac.finish($0, into: out) }
      }
    }
    // An empty key is filled up with zeros, too.
    return salt?.withUnsafeBytes { run($0) } ?? run(UnsafeRawBufferPointer(start: nil, count: 0))
  }

  /// HKDF-Expand.
  public func expand(_ key: Secret, info: [UInt8], count: Int) -> Secret {
    invariant(count <= 255 * hashBytes, "HKDF gives at most 255 blocks")
    return Secret(count: count) { out in
      withUnsafeTemporaryAllocation(byteCount: hashBytes, alignment: 8) { block in
        var done = 0
        var number = UInt8(1)
        while done < count {
          key.withUnsafeBytes { key in
            let mac = Hmac(parts, key)
            if done > 0 { mac.update(UnsafeRawBufferPointer(block)) }
            info.withUnsafeBytes { mac.update($0) }
            withUnsafeBytes(of: &number) { mac.finish($0, into: block) }
          }
          let part = min(hashBytes, count - done)
          UnsafeMutableRawBufferPointer(rebasing: out[done..<(done + part)])
            .copyMemory(from: UnsafeRawBufferPointer(rebasing: block[..<part]))
          done += part
          number &+= 1
        }
        OPENSSL_cleanse(block.baseAddress, block.count)
      }
    }
  }

  /// `ExpandWithLabel` (section 8).
  public func expand(
    _ secret: Secret, label: String, context: [UInt8] = [], count: Int? = nil
  ) -> Secret {
    let count = count ?? hashBytes
    var info: [UInt8] = []
    info.reserveCapacity(context.count + 48)
    info.append(UInt8(truncatingIfNeeded: count >> 8))
    info.append(UInt8(truncatingIfNeeded: count))
    appendLabel(label, to: &info)
    appendVector(context, to: &info)
    return expand(secret, info: info, count: count)
  }
}

/// One HMAC (RFC 2104) over libcrypto's hash. Its own HMAC takes three times as long for short messages.
struct Hmac: ~Copyable {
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

/// Appends a label of MLS as a vector, with the protocol's name before it.
func appendLabel(_ label: String, to out: inout [UInt8]) {
  let prefix: StaticString = "MLS 1.0 "
  appendLength(prefix.utf8CodeUnitCount + label.utf8.count, to: &out)
  out.append(
    contentsOf: UnsafeBufferPointer(
      start: prefix.utf8Start, count: prefix.utf8CodeUnitCount))
  out.append(contentsOf: label.utf8)
}

/// Appends a vector with its length before it.
func appendVector(_ bytes: [UInt8], to out: inout [UInt8]) {
  appendLength(bytes.count, to: &out)
  out += bytes
}

/// A variable-size integer (RFC 9420 section 2.1.2).
private func appendLength(_ count: Int, to out: inout [UInt8]) {
  if count < 64 {
    out.append(UInt8(count))
  } else if count < 16_384 {
    out.append(UInt8(0x40 | count >> 8))
    out.append(UInt8(count & 255))
  } else {
    invariant(count < 1 << 30, "a vector has at most 2^30 - 1 bytes")
    out.append(UInt8(0x80 | count >> 24))
    for shift in [16, 8, 0] { out.append(UInt8(truncatingIfNeeded: count >> shift)) }
  }
}
