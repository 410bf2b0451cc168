internal import Base

/// An MLS key package as relays read it: every field is there, keys and signatures are only bytes.
public struct KeyPackageSample: Sendable {
  public var identity: [UInt8]
  /// Another number, another init key.
  public var number: UInt64
  public var suite: UInt16 = 1
  public var credential: UInt16 = 1
  /// Seconds since 1970.
  public var lifetime: (first: UInt64, last: UInt64)
  public var isFramed = true
  /// With the MLS extension of that name.
  public var isLastResort = false
  /// Bytes of its signature: to make it larger.
  public var signatureBytes = 64

  public init(_ identity: String, _ number: UInt64, lifetime: (first: UInt64, last: UInt64)) {
    self.identity = Array(identity.utf8)
    self.number = number
    self.lifetime = lifetime
  }

  /// `opaque<V>`.
  public static func vector(_ bytes: [UInt8]) -> [UInt8] {
    switch bytes.count {
    case ..<64: [UInt8(bytes.count)] + bytes
    case ..<(1 << 14): bigEndianBytes(UInt16(bytes.count) | 0x4000) + bytes
    default: bigEndianBytes(UInt32(bytes.count) | 0x8000_0000) + bytes
    }
  }

  public var bytes: [UInt8] {
    let vector = KeyPackageSample.vector
    func key(_ fill: UInt8) -> [UInt8] {
      vector(bigEndianBytes(number) + [UInt8](repeating: fill, count: 24))
    }
    let signature = vector([UInt8](repeating: 9, count: signatureBytes))
    var out: [UInt8] = isFramed ? [0, 1, 0, 5] : []
    out += [0, 1] + bigEndianBytes(suite) + key(1) + key(2) + key(3)
    out += bigEndianBytes(credential) + vector(identity)
    out += vector([0, 1]) + vector([0, 1, 0, 2]) + [0, 0] + vector([0, 1])
    out += [1] + bigEndianBytes(lifetime.first) + bigEndianBytes(lifetime.last)
    out += [0] + vector([UInt8](repeating: 8, count: 64))
    out += (isLastResort ? vector([0, 10, 0]) : [0]) + signature
    return out
  }
}
