public import Base

/// A certificate, which the module knows by its outline. The host's TLS reads the content.
public struct Certificate {
  public let der: [UInt8]
  /// The expiry; zero if it cannot be read.
  public let notAfter: Instant

  /// Returns at least one certificate of a file in any form that `PemText` reads.
  public static func read(pem: [UInt8]) throws(Fault) -> [Certificate] {
    try PemText(pem).certificates { Certificate($0.bytes) }
  }

  /// Leaves out the trust settings that OpenSSL may have put behind a certificate (RFC 5280 section 4.1).
  fileprivate init?(_ bytes: ArraySlice<UInt8>) {
    var rest: ArraySlice<UInt8> = bytes
    guard let outer = DerElement(DerElement.sequence, from: &rest) else { return nil }
    rest = outer.content
    guard var signed = DerElement(DerElement.sequence, from: &rest)?.content else { return nil }
    _ = DerElement(Tag.version, from: &signed)
    // The serial number, the algorithm, the issuer, the dates, the subject and the key follow.
    var fields: [ArraySlice<UInt8>] = []
    for tag in [Tag.integer] + [UInt8](repeating: DerElement.sequence, count: 5) {
      guard let field = DerElement(tag, from: &signed) else { return nil }
      fields.append(field.content)
    }
    der = Array(outer.whole)
    _ = Self.takeTime(from: &fields[3])
    notAfter = .zero + .seconds(Self.takeTime(from: &fields[3]) ?? 0)
  }

  /// Reads a UTCTime or a GeneralizedTime as Unix seconds, up to the year 2242 (RFC 5280 section 4.1.2.5).
  private static func takeTime(from dates: inout ArraySlice<UInt8>) -> Int64? {
    guard let tag = dates.first, let text = DerElement(tag, from: &dates)?.content,
      [13, 15].contains(text.count),
      var digits = UInt64(String(decoding: text.dropLast(), as: UTF8.self))
    else { return nil }
    func takePair() -> Int { Int(clamping: exchange(&digits, with: digits / 100) % 100) }
    let seconds: Int = takePair() + takePair() * 60 + takePair() * 3_600
    let day: Int = takePair()
    let month: Int = takePair()
    let century: Int = text.count == 15 ? 0 : digits < 50 ? 2_000 : 1_900
    guard (1...12).contains(month) else { return nil }
    let date = CivilDate(year: century + Int(clamping: digits), month: month, day: day)
    return min(max(Int64(date.daysSince1970) * 86_400 + Int64(seconds), 0), 1 << 33)
  }
}

private enum Tag {
  static let integer: UInt8 = 0x02
  static let objectIdentifier: UInt8 = 0x06
  static let version: UInt8 = 0xa0
}

extension PemBlock {
  fileprivate var bytes: ArraySlice<UInt8> { der.withUnsafeBytes { ArraySlice($0) } }

  /// Judges by the first fields, which is enough to explain why a file has no certificate.
  func parses(as form: Form) -> Bool {
    var rest: ArraySlice<UInt8> = bytes
    guard var fields = DerElement(DerElement.sequence, from: &rest)?.content else { return false }
    return switch form {
    case .certificate: Certificate(bytes) != nil
    case .plainKey:
      fields.starts(with: [Tag.integer, 1, 0]) || fields.starts(with: [Tag.integer, 1, 1])
    case .encryptedKey:
      DerElement(DerElement.sequence, from: &fields) != nil
        && fields.first == DerElement.octetString
    case .pkcs12: fields.starts(with: [Tag.integer, 1, 3])
    case .pkcs7: fields.first == Tag.objectIdentifier
    }
  }
}
