/// Quotes a user's text for a command that an operator pastes into a shell.
public enum ShellWord {
  /// Works on scalars, as a combining mark would hide a quote from a comparison of characters.
  public static func quote(_ text: String) -> String {
    if !text.isEmpty, text.unicodeScalars.allSatisfy(isPlain) { return text }
    // The shell fish reads a backslash between single quotes as an escape.
    let parts = text.unicodeScalars.map { $0 == "'" || $0 == "\\" ? "'\\\($0)'" : String($0) }
    return "'\(parts.joined())'"
  }

  private static func isPlain(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar {
    case "a"..."z", "A"..."Z", "0"..."9": true
    default: "/._-:@,".unicodeScalars.contains(scalar)
    }
  }
}
