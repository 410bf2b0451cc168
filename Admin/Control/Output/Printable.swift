internal import Base
package import Json

/// Names come from the network. Before they reach a terminal, whatever could steer it is made visible.
package enum Printable {
  /// Control characters (C0, DEL, C1), line and paragraph separators, and the marks that turn the
  /// direction of text, which make one name look like another.
  static func steers(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar.value {
    case 0..<0x20, 0x7f..<0xa0, 0x61c, 0x200b...0x200f, 0x2028...0x202e, 0x2060...0x206f, 0xfeff,
      0xfff9...0xfffb, 0xe0000...0xe007f:
      true
    default: false
    }
  }

  /// The text with `\u{1b}` and the like in place of what steers.
  package static func text(_ text: String) -> String { escaping(text, where: steers) }

  /// The same for a text of several lines, which keeps its line breaks and tabs.
  package static func lines(_ text: String) -> String {
    escaping(text.replacing("\r\n", with: "\n")) { $0 != "\n" && $0 != "\t" && steers($0) }
  }

  private static func escaping(_ text: String, where steers: (Unicode.Scalar) -> Bool) -> String {
    guard text.unicodeScalars.contains(where: steers) else { return text }
    var out = ""
    for scalar in text.unicodeScalars {
      if steers(scalar) {
        out += "\\u{\(String(scalar.value, radix: 16))}"
      } else {
        out.unicodeScalars.append(scalar)
      }
    }
    return out
  }
}

extension JsonValue {
  /// Whatever could steer a terminal is escaped as well: nothing is lost, nothing acts.
  private static let quoting = JsonQuoting(alsoEscapes: Printable.steers)

  /// One line.
  package var compact: String { String(decoding: bytes(Self.quoting), as: UTF8.self) }

  /// Two spaces a level.
  package var pretty: String {
    String(decoding: bytes(Self.quoting, indented: true), as: UTF8.self)
  }
}
