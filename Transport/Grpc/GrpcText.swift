public import Base

/// Text forms of the gRPC wire: percent-encoded messages, timeouts, status.
public enum GrpcText {
  /// `grpc-message`: printable ASCII but `%` stands for itself, every other byte of UTF-8 is `%XX`.
  public static func percentEncode(_ text: String) -> String {
    Text.percentEncode(text) { $0 >= 0x20 && $0 <= 0x7e && $0 != 0x25 }
  }

  /// As much of a message as `grpc-message` carries: `Limits.grpcMessageBytes` of UTF-8, whole characters, and three dots
  /// where something was cut off.
  static func cut(_ text: String) -> String {
    if text.utf8.count <= Limits.grpcMessageBytes { return text }
    let dots = "..."
    var left = Limits.grpcMessageBytes - dots.utf8.count
    var scalars = String.UnicodeScalarView()
    for scalar in text.unicodeScalars {
      left -= UTF8.width(scalar)
      if left < 0 { break }
      scalars.append(scalar)
    }
    return String(scalars) + dots
  }

  /// Decodes `%XX`; text that is no valid escape stays as it is.
  public static func percentDecode(_ text: String) -> String {
    text.utf8.contains(0x25)
      ? String(decoding: Text.percentDecodeLeniently(text), as: UTF8.self) : text
  }

  /// `grpc-timeout`: one to eight digits and a unit of `HMSmun`. nil when it is anything else.
  public static func timeout(_ text: UnsafeRawBufferPointer) -> Interval? {
    guard (2...9).contains(text.count), let unit = unsafe text.last else { return nil }
    var n: Int64 = 0
    for i in 0..<text.count - 1 {
      let c = unsafe text[i]
      guard (0x30...0x39).contains(c) else { return nil }
      n = n * 10 + Int64(c - 0x30)
    }
    let each: Int64
    switch unit {
    case UInt8(ascii: "H"): each = 3_600_000_000_000
    case UInt8(ascii: "M"): each = 60_000_000_000
    case UInt8(ascii: "S"): each = 1_000_000_000
    case UInt8(ascii: "m"): each = 1_000_000
    case UInt8(ascii: "u"): each = 1_000
    case UInt8(ascii: "n"): each = 1
    default: return nil
    }
    let (total, over) = n.multipliedReportingOverflow(by: each)
    return Interval(nanoseconds: over ? .max : total)
  }

  /// The shortest form that does not shorten the time.
  public static func timeoutText(_ interval: Interval) -> String {
    let n = max(interval.nanoseconds, 1)
    for (unit, each) in [
      ("n", 1), ("u", 1_000), ("m", 1_000_000), ("S", 1_000_000_000), ("M", 60_000_000_000),
    ] as [(String, Int64)] {
      let count = n / each + (n % each == 0 ? 0 : 1)
      if count <= 99_999_999 { return "\(count)\(unit)" }
    }
    return "99999999H"
  }
}
