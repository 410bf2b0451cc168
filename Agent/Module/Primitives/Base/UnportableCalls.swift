// These overloads hide the standard library's calls that work natively and fail in the module, so the compiler reports each
// use. The check does not see arithmetic, or a conversion from a generic integer.

extension Int {
  @available(*, deprecated, message: "Int has 32 bits: use Int(clamping:) or Int(exactly:)")
  public init(_ value: UInt32) { self.init(clamping: value) }

  @available(*, deprecated, message: "Int has 32 bits: use Int(clamping:) or Int(exactly:)")
  public init(_ value: Int64) { self.init(clamping: value) }

  @available(*, deprecated, message: "Int has 32 bits: use Int(clamping:) or Int(exactly:)")
  public init(_ value: UInt64) { self.init(clamping: value) }

  @available(*, deprecated, message: "Int has 32 bits: convert to Int64, or use Int(exactly:)")
  public init(_ value: Double) { self.init(clamping: Int64(value)) }
}

extension DefaultStringInterpolation {
  @available(*, deprecated, message: "Embedded Swift cannot print a value without a description")
  public mutating func appendInterpolation<Value>(_ value: Value) { appendLiteral("?") }
}
