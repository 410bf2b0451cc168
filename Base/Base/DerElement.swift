/// One element of DER (ITU-T X.690): a tag of one byte, a length, and the content.
public struct DerElement {
  public static let octetString: UInt8 = 0x04
  public static let sequence: UInt8 = 0x30

  /// With tag and length.
  public let whole: ArraySlice<UInt8>
  public let content: ArraySlice<UInt8>

  /// Takes the first element off `input`. nil when it has another tag, is cut short, or has an indefinite length or one of more
  /// than two bytes: no certificate that we accept has 64 KiB.
  public init?(_ tag: UInt8, from input: inout ArraySlice<UInt8>) {
    var rest = input
    guard rest.popFirst() == tag, let first = rest.popFirst() else { return nil }
    var count = Int(first)
    if first >= 0x80 {
      let width = count - 0x80
      guard width == 1 || width == 2, rest.count >= width else { return nil }
      count = Int(bigEndianBytes: rest.prefix(width))
      rest.removeFirst(width)
    }
    guard rest.count >= count else { return nil }
    content = rest.prefix(count)
    whole = input[..<content.endIndex]
    input = input[content.endIndex...]
  }

  /// An element with less than 64 KiB of content.
  public static func encode(_ tag: UInt8, _ content: [UInt8]) -> [UInt8] {
    switch content.count {
    case ..<0x80: [tag, UInt8(content.count)] + content
    case ..<0x100: [tag, 0x81, UInt8(content.count)] + content
    default: [tag, 0x82] + bigEndianBytes(UInt16(content.count)) + content
    }
  }
}
