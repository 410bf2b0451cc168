internal import Json

/// The bounds of a check. A value that exceeds one is refused.
enum SchemaLimits {
  /// The bounds of a schema and of a value. A parsed value takes 24 bytes or more for each of its parts.
  static let json = JsonBounds(depth: 128, values: 4_000_000, keepsDigits: true)
  /// Subschemas that are applied inside each other. It bounds the stack, and allows four for each level of a value. In the
  /// module, the deepest check uses about 200 KB of the stack.
  static let nesting = 520
  /// So many bytes of a string or a number count as one step.
  static let bytesPerStep = 8
  /// The length of each name, pattern or constant that a message quotes.
  static let quotedCharacters = 80
  /// The values of an `enum` that a message lists.
  static let quotedChoices = 12

  /// Returns the budget for a value of this size. A step is one keyword, member, or item of a pattern.
  static func steps(forBytes bytes: Int) -> Int {
    Int(clamping: min(1_000_000 + 200 * Int64(bytes), 100_000_000))
  }
}
