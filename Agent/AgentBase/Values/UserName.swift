/// The rule for the name of the user for whom an agent calls. Callers and workers both apply it.
package enum UserName {
  package static let mostBytes: Int = 512
  package static var rule: String {
    "a user has 1 to \(mostBytes) bytes of UTF-8, without control characters or U+FFFD"
  }

  /// A decoder turns every malformed sequence into U+FFFD, so that character would give two users one name.
  package static func isValid(_ name: String) -> Bool {
    (1...mostBytes).contains(name.utf8.count)
      && name.unicodeScalars.allSatisfy { (scalar: Unicode.Scalar) -> Bool in
        scalar.value >= 0x20 && !(0x7f...0x9f).contains(scalar.value) && scalar.value != 0xfffd
      }
  }

  /// Escapes every byte but the unreserved characters of RFC 3986.
  package static func percentEncoded(_ name: String) -> String {
    let digits: [UInt8] = Array("0123456789ABCDEF".utf8)
    var encoded: [UInt8] = []
    for byte in name.utf8 {
      let isAlphanumeric: Bool = (0x61...0x7a).contains(byte | 0x20) || (0x30...0x39).contains(byte)
      if isAlphanumeric || "-._~".utf8.contains(byte) {
        encoded.append(byte)
      } else {
        encoded += [UInt8(ascii: "%"), digits[Int(byte >> 4)], digits[Int(byte & 0x0f)]]
      }
    }
    return String(decoding: encoded, as: UTF8.self)
  }
}
