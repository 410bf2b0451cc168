/// The bytes of a number, the most significant first: how numbers stand in rows, keys and packets.
@inlinable public func bigEndianBytes<T: FixedWidthInteger>(_ value: T) -> [UInt8] {
  unsafe withUnsafeBytes(of: value.bigEndian) { unsafe [UInt8]($0) }
}

extension FixedWidthInteger {
  /// Reads what `bigEndianBytes` wrote. A value shorter than the type fills its low bytes; of a longer one only the last bytes
  /// count.
  @inlinable public init(bigEndianBytes bytes: some Sequence<UInt8>) {
    self = bytes.reduce(0) { $0 << 8 | Self(truncatingIfNeeded: $1) }
  }
}
