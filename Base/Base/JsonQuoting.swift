/// How a text is written as a JSON string (RFC 8259 section 7). Quotes, backslashes and C0 control characters are always escaped,
/// so a line stays a line.
public struct JsonQuoting: Sendable {
  /// Control characters as `\u00XX`. Such a string is also a basic string of TOML.
  public static let standard = JsonQuoting(short: []) { $0 == "\u{7f}" }
  /// For lines that people read: `\n`, `\r` and `\t` keep their short forms.
  public static let readable = JsonQuoting { $0 == "\u{7f}" }

  private static let letters: [Unicode.Scalar: Unicode.Scalar] = [
    "\u{8}": "b", "\u{c}": "f", "\n": "n", "\r": "r", "\t": "t",
  ]

  private let short: [Unicode.Scalar]
  private let alsoEscapes: @Sendable (Unicode.Scalar) -> Bool

  /// `short`: the control characters that are written as a backslash and a letter. `alsoEscapes`: what else becomes `\uXXXX`;
  /// it is not asked about ASCII letters and digits.
  public init(
    short: [Unicode.Scalar] = ["\n", "\r", "\t"],
    alsoEscapes: @escaping @Sendable (Unicode.Scalar) -> Bool
  ) {
    self.short = short
    self.alsoEscapes = alsoEscapes
  }

  /// Appends the string with its quotes.
  public func append(_ text: String, to out: inout [UInt8]) {
    out.append(UInt8(ascii: "\""))
    for scalar in text.unicodeScalars {
      switch scalar.value {
      case 0x61...0x7a, 0x41...0x5a, 0x30...0x39: out.append(UInt8(ascii: scalar))
      case 0x22, 0x5c: out += [UInt8(ascii: "\\"), UInt8(ascii: scalar)]
      case 0x20... where !alsoEscapes(scalar): UTF8.encode(scalar) { out.append($0) }
      default:
        if short.contains(scalar), let letter = Self.letters[scalar] {
          out += [UInt8(ascii: "\\"), UInt8(ascii: letter)]
        } else {
          for unit in scalar.utf16 { out += "\\u\(Text.hex(bigEndianBytes(unit)))".utf8 }
        }
      }
    }
    out.append(UInt8(ascii: "\""))
  }

  /// The string with its quotes.
  public func quote(_ text: String) -> String {
    var out: [UInt8] = []
    append(text, to: &out)
    return String(decoding: out, as: UTF8.self)
  }
}
