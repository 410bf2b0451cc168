/// IP addresses, in the forms that `inet_pton` accepts (RFC 4291 section 2.2).
extension Text {
  /// Returns the 4 or 16 bytes of an IP address without brackets or zone; nil for any other text.
  public static func addressBytes(_ text: String) -> [UInt8]? {
    let bytes: ArraySlice<UInt8> = Array(text.utf8)[...]
    return version4(bytes) ?? version6(bytes)
  }

  private static func version4(_ text: ArraySlice<UInt8>) -> [UInt8]? {
    var bytes: [UInt8] = []
    for part in text.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false) {
      let digits = String(decoding: part, as: UTF8.self)
      // The comparison refuses a sign and leading zeros.
      guard let byte = UInt8(digits), String(byte) == digits else { return nil }
      bytes.append(byte)
    }
    return bytes.count == 4 ? bytes : nil
  }

  private static func version6(_ text: ArraySlice<UInt8>) -> [UInt8]? {
    guard let gap = text.indices.first(where: { text[$0...].starts(with: "::".utf8) }) else {
      return groups(text, isLast: true).flatMap { $0.count == 16 ? $0 : nil }
    }
    guard let head = groups(text[..<gap], isLast: false),
      let tail = groups(text[(gap + 2)...], isLast: true), head.count + tail.count < 16
    else { return nil }
    let zeros = [UInt8](repeating: 0, count: 16 - head.count - tail.count)
    return head + zeros + tail
  }

  /// `isLast`: the text ends the address, so it may end with an IPv4 address.
  private static func groups(_ text: ArraySlice<UInt8>, isLast: Bool) -> [UInt8]? {
    if text.isEmpty { return [] }
    var bytes: [UInt8] = []
    for part in text.split(separator: UInt8(ascii: ":"), omittingEmptySubsequences: false) {
      if isLast, part.endIndex == text.endIndex, let last = version4(part) { return bytes + last }
      let digits: [UInt8] = part.compactMap { nibble($0) }
      guard digits.count == part.count, (1...4).contains(digits.count) else { return nil }
      let group: UInt16 = digits.reduce(0) { $0 << 4 | UInt16($1) }
      bytes += bigEndianBytes(group)
    }
    return bytes
  }
}
