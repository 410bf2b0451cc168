extension StringProtocol {
  /// Without whitespace and byte order marks at both ends.
  package var trimmed: String {
    func isBlank(_ scalar: Unicode.Scalar) -> Bool {
      scalar.properties.isWhitespace || scalar == "\u{feff}" || scalar == "\u{200b}"
    }
    let inner = unicodeScalars.drop(while: isBlank).reversed().drop(while: isBlank).reversed()
    return String(String.UnicodeScalarView(inner))
  }
}
