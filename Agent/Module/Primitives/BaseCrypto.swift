/// Bytes that the host wipes when their last holder goes.
public struct Secret: Sendable {
  public let count: Int

  @_silgen_name("host_secret")
  public init(_ bytes: [UInt8])

  @_silgen_name("host_secret_bytes")
  public func readable(_ range: Range<Int>) -> [UInt8]

  @_silgen_name("host_secret_part")
  public func part(_ range: Range<Int>) -> Secret

  public func withUnsafeBytes<R, E>(_ body: (UnsafeRawBufferPointer) throws(E) -> R) throws(E) -> R
  {
    try readable(0..<count).withUnsafeBufferPointer { bytes throws(E) in
      try body(UnsafeRawBufferPointer(bytes))
    }
  }
}

public enum Random {
  @_silgen_name("host_random_bytes")
  public static func bytes(_ count: Int) -> [UInt8]

  @_silgen_name("host_random_number")
  public static func uint64() -> UInt64
}

public enum Ed25519 {
  public static let keyBytes = 32

  @_silgen_name("host_ed25519_verify")
  public static func verify(signature: [UInt8], of message: [UInt8], key: [UInt8]) -> Bool
}

public struct Ed25519Key: Sendable {
  public let publicKey: [UInt8]

  @_silgen_name("host_ed25519_key")
  public init?(seed: Secret)

  @_silgen_name("host_ed25519_sign")
  public func sign(_ message: [UInt8]) -> [UInt8]
}
