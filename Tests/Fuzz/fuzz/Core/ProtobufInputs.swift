import Base
import Codec
import Seeded

extension FuzzTarget {
  /// Returns whether the input is such a message, and checks that it can be written again.
  func roundTrip<M: ProtoMessage>(
    _ type: M.Type, _ input: UnsafeRawBufferPointer
  ) throws(Finding) -> Bool {
    guard let read = try? M(decoding: input) else { return false }
    let encoded = read.encoded()
    try check(encoded.count == read.encodedSize, "\(M.fullName): its size differs from its bytes")
    // A record of two bytes may stand for defaults that are written out, never for much more.
    try check(encoded.count <= 8 * input.count + 64, "\(M.fullName) grew from \(input.count) bytes")
    guard let again = try? M(decoding: encoded) else {
      throw Finding("\(M.fullName) refuses what it encoded")
    }
    try check(again.encoded() == encoded, "\(M.fullName) changes from one encoding to the next")
    return true
  }
}

extension SimRandom {
  /// Returns up to three protobuf fields with numbers at the edges of their types. Behind a message, they replace its values.
  mutating func boundaryFields(upTo highest: Int) -> [UInt8] {
    var fields: [UInt8] = []
    for _ in 0..<below(4) {
      let tag = UInt64(within(1...highest)) << 3
      let value = pick(Mutator.oddIntegers)
      // A reader skips the form that does not fit the field's type.
      fields += varint(tag) + varint(value)
      fields += varint(tag | 1) + bigEndianBytes(value.byteSwapped)
    }
    return fields
  }
}

func varint(_ value: UInt64) -> [UInt8] {
  var rest = value
  var out: [UInt8] = []
  while rest >= 0x80 {
    out.append(UInt8(truncatingIfNeeded: rest) | 0x80)
    rest >>= 7
  }
  return out + [UInt8(rest)]
}
