package import Base

/// Protobuf fields of messages that have no generated type.
extension ByteWriter {
  /// A field of bytes, text or a message.
  package mutating func append(field number: UInt32, _ bytes: [UInt8]) {
    append(varint: UInt64(number) << 3 | UInt64(WireType.delimited))
    append(counted: bytes)
  }

  package mutating func append(field number: UInt32, _ value: UInt64) {
    append(varint: UInt64(number) << 3 | UInt64(WireType.varint))
    append(varint: value)
  }
}
