/// Percent-encoding (RFC 3986 section 2.1).
extension Text {
  /// Writes every byte of UTF-8 that is not `plain` as `%XX`.
  public static func percentEncode(_ text: String, plain: (UInt8) -> Bool) -> String {
    if text.utf8.allSatisfy(plain) { return text }
    var out: [UInt8] = []
    for byte in text.utf8 {
      if plain(byte) { out.append(byte) } else { out += "%\(hex([byte]).uppercased())".utf8 }
    }
    return String(decoding: out, as: UTF8.self)
  }

  /// Encodes a path segment or the value of a query parameter. Dots too: proxies resolve a segment `..`.
  public static func urlComponent(_ text: String) -> String {
    percentEncode(text) { byte in
      switch Unicode.Scalar(byte) {
      case "a"..."z", "A"..."Z", "0"..."9", "-", "_": true
      default: false
      }
    }
  }

  /// Decodes `%XX`; nil for a broken escape, or when the result is not UTF-8.
  public static func percentDecode(_ text: some StringProtocol) -> String? {
    let (bytes, isSound) = unescape(text)
    return isSound ? String(validating: bytes, as: UTF8.self) : nil
  }

  /// Decodes `%XX`; a `%` without two hexadecimal digits stands for itself.
  public static func percentDecodeLeniently(_ text: some StringProtocol) -> [UInt8] {
    unescape(text).bytes
  }

  private static func unescape(_ text: some StringProtocol) -> (bytes: [UInt8], isSound: Bool) {
    var rest = Array(text.utf8)[...]
    var out: [UInt8] = []
    var isSound = true
    while var byte = rest.popFirst() {
      if byte == UInt8(ascii: "%") {
        if let high = rest.first.flatMap(nibble), let low = rest.dropFirst().first.flatMap(nibble) {
          byte = high << 4 | low
          rest.removeFirst(2)
        } else {
          isSound = false
        }
      }
      out.append(byte)
    }
    return (out, isSound)
  }
}
