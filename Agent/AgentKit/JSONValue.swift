internal import FoundationEssentials

/// Any value of JSON, for fields that belong to somebody else.
/// A number is a `Double`, so a call refuses a 64-bit integer that would be rounded. Decode such an id as `Int64`.
public enum JSONValue: Codable, Sendable, Equatable {
  case null
  case bool(Bool)
  case number(Double)
  case string(String)
  case array([JSONValue])
  case object([String: JSONValue])

  /// With this key in a decoder's `userInfo`, an integer that `number` would round is an error.
  static let exactIntegers = CodingUserInfoKey(rawValue: "posthouse.exactIntegers")

  public init(from decoder: any Decoder) throws {
    let one = try decoder.singleValueContainer()
    if one.decodeNil() {
      self = .null
    } else if let value = try? one.decode(Bool.self) {
      self = .bool(value)
    } else if let value = try? one.decode(Double.self) {
      try Self.refuseRounding(to: value, from: decoder)
      self = .number(value)
    } else if let value = try? one.decode(String.self) {
      self = .string(value)
    } else if (try? decoder.unkeyedContainer()) != nil {
      self = .array(try one.decode([JSONValue].self))
    } else {
      self = .object(try one.decode([String: JSONValue].self))
    }
  }

  private static func refuseRounding(to value: Double, from decoder: any Decoder) throws {
    // A decoder does not show whether a larger number was written as an integer.
    guard (0x1p53...0x1p64).contains(abs(value)) else { return }
    guard let exactIntegers, decoder.userInfo[exactIntegers] != nil else { return }
    let one = try decoder.singleValueContainer()
    guard let written = try? one.decode(Decimal.self) else { return }
    // A sender writes a large `Double` with its shortest digits, or with all of them.
    let spellings = [value.description, Int128(exactly: value)?.description].compactMap { $0 }
    guard spellings.contains(where: { Decimal(string: $0) == written }) else {
      throw DecodingError.dataCorruptedError(in: one, debugDescription: "a Double would round it")
    }
  }

  public func encode(to encoder: any Encoder) throws {
    var one = encoder.singleValueContainer()
    switch self {
    case .null: try one.encodeNil()
    case .bool(let value): try one.encode(value)
    case .number(let value):
      if let whole = Int64(exactly: value) { try one.encode(whole) } else { try one.encode(value) }
    case .string(let value): try one.encode(value)
    case .array(let value): try one.encode(value)
    case .object(let value): try one.encode(value)
    }
  }
}
