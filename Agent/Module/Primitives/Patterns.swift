public struct PatternError: Error, CustomStringConvertible {
  public var description: String
}

/// A regular expression of a JSON Schema.
public struct Pattern: Sendable {
  public let source: String

  @_silgen_name("host_pattern")
  public init(_ source: String) throws(PatternError)

  /// Returns nil when the steps are used up.
  @_silgen_name("host_pattern_matches")
  public func matches(_ text: String, steps: inout Int) -> Bool?
}
