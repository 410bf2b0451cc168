/// Text in a base that is no power of two: the bytes are one large number. A leading zero byte is a leading first digit. The
/// time grows with the square of the length, so callers bound it.
struct RadixText: Sendable {
  /// Bitcoin's digits, in which peer ids are written.
  static let base58 = RadixText("123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz")
  static let base36 = RadixText("0123456789abcdefghijklmnopqrstuvwxyz")

  private let digits: [UInt8]
  /// The value of each byte as a digit; 255: none.
  private let values: [UInt8]

  private init(_ text: String) {
    digits = Array(text.utf8)
    var values = [UInt8](repeating: 255, count: 256)
    for (value, digit) in digits.enumerated() { values[Int(digit)] = UInt8(value) }
    self.values = values
  }

  func encode(_ bytes: [UInt8]) -> String {
    let number = Self.convert(bytes[...], from: 256, to: digits.count)
    let zeros = bytes.prefix { $0 == 0 }.count
    let text = [UInt8](repeating: digits[0], count: zeros) + number.map { digits[Int($0)] }
    return String(decoding: text, as: UTF8.self)
  }

  /// nil for a digit that the base does not have.
  func decode(_ text: some Collection<UInt8>) -> [UInt8]? {
    let number = text.map { values[Int($0)] }
    if number.contains(255) { return nil }
    let zeros = number.prefix { $0 == 0 }.count
    return [UInt8](repeating: 0, count: zeros)
      + Self.convert(number[...], from: digits.count, to: 256)
  }

  /// The digits of the same number in another base, the most significant first, no leading zeros.
  private static func convert(_ number: ArraySlice<UInt8>, from: Int, to: Int) -> [UInt8] {
    var out: [UInt8] = []
    for digit in number {
      var carry = Int(digit)
      for at in out.indices {
        carry += Int(out[at]) * from
        out[at] = UInt8(carry % to)
        carry /= to
      }
      while carry > 0 {
        out.append(UInt8(carry % to))
        carry /= to
      }
    }
    return out.reversed()
  }
}

/// Bytes in Bitcoin's base 58, as signatures and keys of agents are written.
public enum Base58 {
  public static func encode(_ bytes: [UInt8]) -> String { RadixText.base58.encode(bytes) }

  /// nil for a digit that the base does not have. The time grows with the square of the length: bound it.
  public static func decode(_ text: String) -> [UInt8]? { RadixText.base58.decode(text.utf8) }
}
