internal import Codec

/// The fields of a small protobuf message, in the order they came in. Callers bound the message.
package struct ProtoFields {
  package enum Value {
    case number(UInt64)
    case bytes([UInt8])
  }
  package private(set) var fields: [(number: UInt32, value: Value)] = []

  /// `name` is the message's, for the fault.
  package init(_ bytes: [UInt8], _ name: String) throws(PeerFault) {
    do throws(WireError) {
      fields = try unsafe bytes.withUnsafeBufferPointer { part throws(WireError) in
        var found: [(number: UInt32, value: Value)] = []
        var reader = unsafe WireReader(UnsafeRawBufferPointer(part))
        while case let tag = try reader.nextTag(), tag != 0 {
          switch tag & 7 {
          case WireType.varint: found.append((tag >> 3, .number(try reader.uint64())))
          case WireType.delimited: found.append((tag >> 3, .bytes(try reader.bytes())))
          default: try reader.skip(tag)
          }
        }
        return found
      }
    } catch {
      throw .malformed(name)
    }
  }

  /// The last one counts, as in every protobuf decoder.
  package func number(_ number: UInt32) -> UInt64? {
    for case (number, .number(let value)) in fields.reversed() { return value }
    return nil
  }

  package func bytes(_ number: UInt32) -> [UInt8]? {
    for case (number, .bytes(let value)) in fields.reversed() { return value }
    return nil
  }

  package func all(_ number: UInt32) -> [[UInt8]] {
    fields.compactMap { field in
      guard field.number == number, case .bytes(let value) = field.value else { return nil }
      return value
    }
  }
}
