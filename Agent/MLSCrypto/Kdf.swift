internal import Base
public import BaseCrypto

// MACs and HKDF of a suite, with the labels of RFC 9420 section 8. Secrets go in and come out as `Secret`; no copy of
// them stays behind.
extension CipherSuite {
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
        content.withUnsafeBytes {
          hmac(key, after: head, $0, into: UnsafeMutableRawBufferPointer(out))
        }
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
        material.withUnsafeBytes { hmac(salt, after: head, $0, into: out) }
      }
    }
    // An empty key is filled up with zeros, too.
    return salt?.withUnsafeBytes { run($0) } ?? run(UnsafeRawBufferPointer(start: nil, count: 0))
  }

  /// HKDF-Expand.
  public func expand(_ key: Secret, info: [UInt8], count: Int) -> Secret {
    invariant(count <= 255 * hashBytes, "HKDF gives at most 255 blocks")
    return Secret(count: count) { out in
      withUnsafeTemporaryAllocation(byteCount: hashBytes + info.count + 1, alignment: 8) { text in
        // The text of a MAC is the previous block, the info and the block's number.
        let block = UnsafeMutableRawBufferPointer(rebasing: text[..<hashBytes])
        UnsafeMutableRawBufferPointer(rebasing: text[hashBytes...]).copyBytes(from: info)
        var done = 0
        var number = UInt8(1)
        while done < count {
          text[text.count - 1] = number
          let input = UnsafeRawBufferPointer(rebasing: text.dropFirst(done == 0 ? hashBytes : 0))
          key.withUnsafeBytes { hmac($0, after: [], input, into: block) }
          let part = min(hashBytes, count - done)
          UnsafeMutableRawBufferPointer(rebasing: out[done..<(done + part)])
            .copyMemory(from: UnsafeRawBufferPointer(rebasing: block[..<part]))
          done += part
          number &+= 1
        }
        Secret.wipe(block)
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
