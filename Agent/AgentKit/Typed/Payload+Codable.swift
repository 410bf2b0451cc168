internal import FoundationEssentials
internal import Json
internal import JsonSchema

extension Payload {
  /// Encodes a `String` as text, `Data` as bytes, and any other value as JSON with dates of RFC 3339.
  /// Keys are sorted, and `Data` inside JSON is Base64. A date that is decoded must have an offset.
  /// - Throws: `bad_request` for a value that has no JSON, such as an infinite number.
  public init(encoding value: some Encodable) throws(AgentError) {
    switch value {
    case let text as String: self.init(text: text)
    case let data as Data: self.init(Array(data))
    default: try self.init(encodingJSON: value)
    }
  }

  /// Encodes any value as JSON, a `String` and `Data` too.
  init(encodingJSON value: some Encodable) throws(AgentError) {
    if let json = value as? JSONText {
      self = try json.payload()
    } else {
      let encoder = JSONEncoder()
      // Strict idempotency keys and repeated streams compare bytes.
      encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
      encoder.dateEncodingStrategy = .custom { try $0.encodeTimestamp(to: $1) }
      do {
        self.init(Array(try encoder.encode(value)), kind: .json)
      } catch {
        let problem = SchemaViolation(coding: error)
        throw AgentError(.runtime, "bad_request", "cannot encode \(type(of: value)): \(problem)")
      }
    }
  }

  /// Decodes a result, a part of one, or a progress report. Text counts as a JSON string.
  /// - Throws: `invalid_result` with the name of the field.
  public func decode<Value: Decodable>(_ type: Value.Type) throws(AgentError) -> Value {
    do {
      return try value(as: type)
    } catch {
      throw AgentError(.runtime, "invalid_result", "cannot decode \(type): \(error)")
    }
  }

  /// Whether values of the type travel without JSON.
  static func isRaw(_ type: Any.Type) -> Bool { type == String.self || type == Data.self }

  func value<Value: Decodable>(as type: Value.Type) throws(SchemaViolation) -> Value {
    // A stream without parts has no kind of its own.
    if kind == .text || data.isEmpty, type == String.self, let text = text as? Value { return text }
    if kind == .bytes {
      guard let bytes = Data(data) as? Value else { throw .bytes }
      return bytes
    }
    let decoder = JSONDecoder()
    if let key = JSONValue.exactIntegers { decoder.userInfo[key] = true }
    decoder.dateDecodingStrategy = .custom { try Date(timestampFrom: $0) }
    do {
      return try decoder.decode(type, from: Data(json))
    } catch {
      throw SchemaViolation(coding: error)
    }
  }

  /// Makes one value of a request's or a result's parts, as the other SDKs do: a stream is a JSON array, unless `joins` is set
  /// and all parts are text. A stream with bytes in it is joined to bytes.
  init(_ whole: CallParts, joins: Bool) {
    let parts = whole.parts
    if !whole.isStreamed, parts.count == 1 {
      self = parts[0]
    } else if joins && parts.isEmpty || parts.contains(where: { $0.kind == .bytes }) {
      self.init(parts.flatMap(\.data))
    } else if joins, parts.allSatisfy({ $0.kind == .text }) {
      self.init(parts.flatMap(\.data), kind: .text)
    } else {
      let items = Array(parts.map(\.json).joined(separator: ",".utf8))
      self.init([UInt8(ascii: "[")] + items + [UInt8(ascii: "]")], kind: .json)
    }
  }

  private var json: [UInt8] { kind == .text ? JsonValue.string(text).bytes : data }
}

extension Date {
  /// The years 1 to 9999, in Unix seconds.
  private static let timestampRange = -62_135_769_600.0..<253_402_300_800

  /// Writes microseconds, as Python does. `ISO8601FormatStyle` stops at milliseconds.
  fileprivate func encodeTimestamp(to encoder: any Encoder) throws {
    guard Self.timestampRange.contains(timeIntervalSince1970) else {
      throw SchemaViolation(encoder.codingPath, "must be a date in the years 1 to 9999")
    }
    let seconds = timeIntervalSince1970.rounded(.down)
    let microseconds = min(Int(((timeIntervalSince1970 - seconds) * 1e6).rounded()), 999_999)
    let fraction = microseconds == 0 ? "" : ".\(String(1_000_000 + microseconds).dropFirst())"
    let whole = Date(timeIntervalSince1970: seconds).formatted(.iso8601).dropLast()
    try "\(whole)\(fraction)Z".encode(to: encoder)
  }

  fileprivate init(timestampFrom decoder: any Decoder) throws {
    let text = try String(from: decoder)
    guard let date = Self.parseTimestamp(text.uppercased()) else {
      throw SchemaViolation(
        decoder.codingPath, "must be a time with an offset, such as 2026-01-31T09:30:00Z")
    }
    self = date
  }

  /// `ISO8601FormatStyle` is lenient, so this checks the shape of the text and that the day exists.
  private static func parseTimestamp(_ text: String) -> Date? {
    let zero = UInt8(ascii: "0")
    let shape = String(
      decoding: text.utf8.map { (zero...zero + 9).contains($0) ? zero : $0 }, as: UTF8.self)
    let start = "0000-00-00T00:00:00"
    let rest = shape.dropFirst(start.count)
    let hasFraction = rest.hasPrefix(".0")
    let offset = hasFraction ? rest.dropFirst().drop { $0 == "0" } : rest
    let local = "\(text.prefix(start.count))Z"
    guard shape.hasPrefix(start), ["Z", "+00:00", "-00:00"].contains(offset),
      rest.count - offset.count <= ".123456789".count,
      (try? ISO8601FormatStyle().parse(local))?.formatted(.iso8601) == local
    else { return nil }
    return try? ISO8601FormatStyle(includingFractionalSeconds: hasFraction).parse(text)
  }
}

extension SchemaViolation {
  fileprivate init(_ keys: [any CodingKey], _ reason: String) {
    self.init(
      at: keys.map { $0.intValue.map(PathStep.item) ?? .member($0.stringValue) }, reason: reason)
  }

  /// Words an error of `Codable` as the schema check would.
  fileprivate init(coding error: any Error) {
    switch error {
    case let violation as SchemaViolation: self = violation
    case DecodingError.keyNotFound(let key, let context):
      self.init(context.codingPath + [key], "is required")
    case DecodingError.valueNotFound(_, let context):
      self.init(context.codingPath, "must have a value")
    case DecodingError.typeMismatch(let type, let context):
      self.init(context.codingPath, "must be \(Self.phrase(for: type))")
    case DecodingError.dataCorrupted(let context):
      self.init(context.codingPath, Self.reason(forCorruption: context.debugDescription))
    case EncodingError.invalidValue(_, let context):
      self.init(context.codingPath, "has no form in JSON")
    default: self.init(reason: "is invalid: \(error)")
    }
  }

  private static func reason(forCorruption text: String) -> String {
    // This message of an enum quotes the value.
    if text.hasPrefix("Cannot initialize") { return "is not one of the allowed values" }
    // `JSONDecoder` also says this, without a path, of a fraction or an overflow in an integer.
    if text.contains("not valid JSON") {
      return "is not JSON, or has a number that does not fit its field"
    }
    return "is invalid: \(text)"
  }

  private static func phrase(for type: Any.Type) -> String {
    switch type {
    case is Bool.Type: "a boolean"
    case is String.Type: "a string"
    case is any BinaryInteger.Type: "an integer"
    case is any Numeric.Type: "a number"
    case is any ExpressibleByDictionaryLiteral.Type: "an object"
    case is any Sequence.Type: "an array"
    default: "of the type \(type)"
    }
  }
}
