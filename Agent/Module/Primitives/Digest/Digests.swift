internal import CModuleCrypto

/// SHA-1, which the handshake of WebSocket prescribes. It is not collision resistant.
public func sha1(_ bytes: [UInt8]) -> [UInt8] { digest(of: bytes, count: 20) }

public func sha256(_ bytes: [UInt8]) -> [UInt8] { digest(of: bytes, count: 32) }

public func sha256(utf8 text: String) -> [UInt8] { sha256(Array(text.utf8)) }

/// Hashes with the SHA whose digests have `count` bytes.
package func digest(of bytes: [UInt8], count: Int) -> [UInt8] {
  var out = [UInt8](repeating: 0, count: count)
  module_hash(count, bytes, bytes.count, &out)
  return out
}

public func hmacSHA256(key: [UInt8], _ data: [UInt8]) -> [UInt8] {
  var out = [UInt8](repeating: 0, count: 32)
  module_hmac(out.count, key, key.count, nil, 0, data, data.count, &out)
  return out
}

/// Compares in a time that depends only on the lengths.
public func constantTimeEqual(_ a: UnsafeRawBufferPointer, _ b: UnsafeRawBufferPointer) -> Bool {
  a.count == b.count && sodium_memcmp(a.baseAddress, b.baseAddress, a.count) == 0
}

public func constantTimeEqual(_ a: [UInt8], _ b: [UInt8]) -> Bool {
  a.count == b.count && sodium_memcmp(a, b, a.count) == 0
}
