/// Sixteen bytes that let a scan pass over most names without reading them.
struct NameSketch {
  /// The first eight bytes. Where two prefixes differ, they order as their names do.
  private(set) var prefix: UInt64 = 0
  /// A Bloom filter of the pairs of adjacent bytes. A name has all bits of each text that it contains.
  private(set) var pairs: UInt64 = 0

  init(_ bytes: some Collection<UInt8>) {
    for (index, byte) in bytes.prefix(8).enumerated() { prefix |= UInt64(byte) << (56 - 8 * index) }
    for (first, second) in zip(bytes, bytes.dropFirst()) {
      // Fibonacci hashing to six bits.
      let hash = (UInt32(first) << 8 | UInt32(second)) &* 0x9e37_79b9
      pairs |= 1 << UInt64(hash >> 26)
    }
  }
}
