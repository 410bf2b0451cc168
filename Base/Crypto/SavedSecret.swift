public import Base

/// A token or a key as people save it in a file: in any encoding of `SavedText`, with whitespace around it, or wrapped.
/// Errors give the cause and its position, and never a part of the secret.
public enum SavedSecret {
  /// Returns one word of printable ASCII. `source` names the file in errors. Throws `usage`.
  public static func word(_ saved: [UInt8], from source: String) throws(Fault) -> String {
    try read(saved, source) { _ in true }
  }

  /// Returns a JWT in the compact form of RFC 7515. Throws `usage`.
  public static func jwt(_ saved: [UInt8], from source: String) throws(Fault) -> String {
    let text = try read(saved, source) { $0.isLetter || $0.isNumber || "-_.".contains($0) }
    let dots = text.utf8.count { $0 == UInt8(ascii: ".") }
    guard dots == 2 else {
      throw Fault(.usage, "\(source) is no signed JWT: it has \(dots) dots instead of 2")
    }
    return text
  }

  private static func read(_ saved: [UInt8], _ source: String, allows: (Character) -> Bool)
    throws(Fault) -> String
  {
    guard let bytes = SavedText.utf8(saved) else {
      throw Fault(.usage, "\(source) begins as UTF-16, but is cut off or damaged")
    }
    let lines = String(decoding: bytes, as: UTF8.self)
      .split(omittingEmptySubsequences: false) { $0.isNewline }
    var word = ""
    for (row, line) in lines.enumerated() {
      var previous: Int?
      for (column, character) in line.enumerated() where !character.isWhitespace {
        let isApart = previous.map { $0 + 1 < column } ?? false
        let isEnclosed = word.isEmpty && "\"'`{".contains(character)
        guard !isApart, !isEnclosed, (0x21...0x7e).contains(character.asciiValue ?? 0),
          allows(character)
        else {
          let found = isApart ? "a second word" : describe(character)
          throw Fault(.usage, "\(source) has \(found) at line \(row + 1), column \(column + 1)")
        }
        previous = column
        word.append(character)
      }
    }
    if word.isEmpty { throw Fault(.usage, "\(source) is empty") }
    return word
  }

  private static func describe(_ character: Character) -> String {
    switch character {
    case "\u{fffd}": "a byte that is not UTF-8"
    case "\"", "'", "`", "\u{2018}", "\u{2019}", "\u{201c}", "\u{201d}": "a quotation mark"
    case "{": "JSON instead of the token alone"
    case _ where !character.isASCII: "a character that is not ASCII"
    case "!"..."~": "a character that is not base64url"
    default: "a control character"
    }
  }
}
