/// The body of `headers` and `end`: one line `name: value` for each field.
public enum EnvelopeFields {
  private static let colon: UInt8 = 0x3a
  private static let space: UInt8 = 0x20
  private static let lineFeed: UInt8 = 0x0a

  /// Encodes a field. A field with a control character gives no bytes, as it could start another line.
  public static func line(name: [UInt8], value: [UInt8]) -> [UInt8] {
    let text: [UInt8] = name + [colon, space] + value
    return text.allSatisfy { $0 >= space } ? text + [lineFeed] : []
  }

  /// Returns where each name and value stands in `body`; nil if a line is malformed.
  public static func parse(_ body: Span<UInt8>) -> [(name: Range<Int>, value: Range<Int>)]? {
    var fields: [(name: Range<Int>, value: Range<Int>)] = []
    var start: Int = 0
    var firstSpace: Int? = nil
    for index in body.indices {
      switch body[index] {
      case lineFeed:
        guard let gap = firstSpace, gap >= start + 2, body[gap - 1] == colon else { return nil }
        fields.append((start..<gap - 1, gap + 1..<index))
        start = index + 1
        firstSpace = nil
      case 0..<space: return nil
      case space: firstSpace = firstSpace ?? index
      case UInt8(ascii: "A")...UInt8(ascii: "Z"): if firstSpace == nil { return nil }
      default: break
      }
    }
    return start == body.count ? fields : nil
  }
}
