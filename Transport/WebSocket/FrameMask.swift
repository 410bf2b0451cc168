/// The key that masks a client's frame (RFC 6455 section 5.3). The key 0 changes nothing.
struct FrameMask {
  /// The lowest byte masks the next byte of the payload.
  var key: UInt32 = 0

  /// Masks or unmasks the next bytes of the payload in place, eight at a time.
  mutating func apply(to bytes: UnsafeMutableRawPointer, count: Int) {
    if key == 0 { return }
    let wide: UInt64 = (UInt64(key) << 32 | UInt64(key)).littleEndian
    var offset: Int = 0
    while offset < count & ~7 {
      let word: UInt64 = bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
      bytes.storeBytes(of: word ^ wide, toByteOffset: offset, as: UInt64.self)
      offset &+= 8
    }
    while offset < count {
      bytes.assumingMemoryBound(to: UInt8.self)[offset] ^= UInt8(truncatingIfNeeded: key)
      key = key >> 8 | key << 24
      offset &+= 1
    }
  }
}
