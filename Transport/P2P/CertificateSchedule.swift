public import Base
internal import BaseCrypto
internal import Digest

/// The multihash of a certificate, as it stands behind `/certhash`.
public struct CertificateHash: Hashable, Sendable {
  public let bytes: [UInt8]

  public init(multihash: [UInt8]) { bytes = multihash }

  /// SHA-256, the only hash that browsers accept.
  public init(der: [UInt8]) { bytes = [0x12, 0x20] + sha256(der) }
}

/// The validity and key of each WebTransport certificate of a peer. Time is cut into numbered periods with one certificate
/// each. All follows from the identity and the clock, so a restarted peer keeps its addresses and stores nothing.
///
/// A period's P-256 key is an HMAC of the identity key and the period, and its signature is deterministic (RFC 6979). An
/// address has the hashes of the current and the next certificate, and Noise also lists the previous one.
public struct CertificateSchedule: Sendable {
  /// The longest validity that browsers accept for a certificate that is known by its hash.
  public static let validitySeconds: Int64 = 14 * 86_400
  /// A certificate is valid this long before and after its period, for peers whose clocks differ.
  private static let skewSeconds: Int64 = 3_600
  public static let periodSeconds = validitySeconds - 2 * skewSeconds

  private let identity: PeerIdentity
  /// Shifts the periods, so that not all peers change their addresses at the same moment.
  private let offsetSeconds: Int64

  public init(_ identity: PeerIdentity) {
    self.identity = identity
    offsetSeconds = Int64(xxh64(identity.id.bytes) % UInt64(Self.periodSeconds))
  }

  public func period(at wall: Instant) -> Int64 {
    ((wall - .zero).wholeSeconds + offsetSeconds) / Self.periodSeconds
  }

  /// Seconds since 1970.
  public func validity(of period: Int64) -> ClosedRange<Int64> {
    let start = period * Self.periodSeconds - offsetSeconds - Self.skewSeconds
    return start...(start + Self.validitySeconds)
  }

  /// Returns 32 bytes that only the owner of the identity can compute.
  public func secret(of period: Int64) -> [UInt8] {
    let key = unsafe identity.stored.withUnsafeBytes { unsafe [UInt8]($0) }
    return hmacSHA256(key: key, Array("WebTransport certificate \(period)".utf8))
  }
}
