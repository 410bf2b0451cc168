internal import Base
internal import CLibssl

// The calls of libcrypto under the types that the WebAssembly module compiles too. Agent/Module/Primitives has its versions.

extension Secret {
  /// Zeroes the bytes in a way that the optimiser cannot drop.
  package static func wipe(_ bytes: UnsafeMutableRawBufferPointer) {
    OPENSSL_cleanse(bytes.baseAddress, bytes.count)
  }
}

extension Random {
  static func generate(into out: UnsafeMutableRawBufferPointer) {
    let start = out.baseAddress?.assumingMemoryBound(to: UInt8.self)
    invariant(RAND_bytes(start, Int32(out.count)) == 1, "no randomness from libcrypto")
  }
}

extension PemText {
  /// Decodes whole groups of four digits.
  static func decodeBase64(_ digits: [UInt8]) -> [UInt8]? {
    let padding = digits.suffix(2).count { $0 == UInt8(ascii: "=") }
    var out = [UInt8](repeating: 0, count: digits.count / 4 * 3)
    guard EVP_DecodeBlock(&out, digits, Int32(digits.count)) == Int32(out.count) else { return nil }
    out.removeLast(padding)
    return out
  }
}
