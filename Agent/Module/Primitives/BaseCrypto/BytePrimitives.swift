internal import Base
internal import CModuleCrypto

extension Secret {
  /// Zeroes the bytes in a way that the optimiser cannot drop.
  package static func wipe(_ bytes: UnsafeMutableRawBufferPointer) {
    sodium_memzero(bytes.baseAddress, bytes.count)
  }
}

extension Random {
  /// Makes all further random bytes depend on these 32 bytes. A draw before the first seed traps.
  public static func reseed(_ seed: UnsafeRawBufferPointer) {
    invariant(seed.count == MODULE_SEED_BYTES, "a seed of \(seed.count) bytes")
    module_reseed(seed.baseAddress)
  }

  static func generate(into out: UnsafeMutableRawBufferPointer) {
    module_random(out.baseAddress, out.count)
  }
}

extension PemText {
  static func decodeBase64(_ digits: [UInt8]) -> [UInt8]? {
    StandardBase64.decode(String(decoding: digits, as: UTF8.self))
  }
}
