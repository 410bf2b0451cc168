internal import Base
internal import Json
internal import WellKnownMessages

/// JSON as A2A's bindings read and write it.
extension JsonValue {
  /// An object whose members are in the order of their names, so that equal values are equal bytes.
  static func keyed(_ fields: [String: JsonValue]) -> JsonValue {
    .object(fields.sorted { $0.key < $1.key }.map { (name: $0.key, value: $0.value) })
  }

  static let a2aBounds = JsonBounds(
    depth: Limits.a2aJsonDepth, values: Limits.a2aJsonValues, keepsDigits: true)

  /// nil: the bytes are no JSON, or exceed A2A's bounds.
  init?(a2a bytes: [UInt8]) { self.init(parsing: bytes, within: Self.a2aBounds) }

  /// Reads a caller's body.
  static func request(_ bytes: [UInt8]) throws(A2AFault) -> JsonValue {
    do throws(JsonSyntaxError) {
      return try JsonReader.read(bytes, within: a2aBounds)
    } catch {
      throw A2AFault(.parse, "Invalid JSON payload: \("\(error)".prefix(200))")
    }
  }

  /// The members of an object by name; nil for other values.
  var fields: [String: JsonValue]? {
    guard case .object(let members) = self else { return nil }
    return Dictionary(members.map { ($0.name, $0.value) }) { first, _ in first }
  }

  /// The member of an object, unless it is null: many writers spell an absent member so.
  func given(_ name: String) -> JsonValue? { self[name].flatMap { $0 == .null ? nil : $0 } }

  var line: String { String(decoding: bytes, as: UTF8.self) }

  /// A truth value; also as text, as it stands in a URL.
  var truth: Bool? {
    switch self {
    case .bool(let value): value
    case .string("true"): true
    case .string("false"): false
    default: nil
    }
  }

  /// The same with `task_id` as `taskId`: readers of protobuf's JSON accept both. Data and metadata stay as they are.
  var camelCased: JsonValue {
    switch self {
    case .array(let items): .array(items.map(\.camelCased))
    case .object(let members):
      .object(
        members.map { name, value in
          let isFree = name == "data" || name == "metadata"
          return (name: Self.camelCase(name), value: isFree ? value : value.camelCased)
        })
    default: self
    }
  }

  private static func camelCase(_ name: String) -> String {
    guard name.contains("_") else { return name }
    let words = name.split(separator: "_")
    return (words.first.map(String.init) ?? "")
      + words.dropFirst().map { $0.prefix(1).uppercased() + $0.dropFirst() }.joined()
  }

  // MARK: google.protobuf.Value

  /// True when this value, or one inside it, passes the test. Arrays and objects are not tested.
  func containsScalar(_ test: (JsonValue) -> Bool) -> Bool {
    switch self {
    case .array(let items): items.contains { $0.containsScalar(test) }
    case .object(let members): members.contains { $0.value.containsScalar(test) }
    default: test(self)
    }
  }

  /// True for an integer beyond 2^53, which a double would round.
  var isLargeInteger: Bool {
    switch self {
    case .integer(let value): value.magnitude > 1 << 53
    case .unsigned(let value): value > 1 << 53
    case .digits: true
    default: false
    }
  }

  /// The value for protobuf, whose numbers are doubles. A large integer becomes its digits as text, like an int64 in
  /// protobuf's JSON.
  var proto: ProtoValue {
    if isLargeInteger { return ProtoValue(kind: .stringValue(line)) }
    return switch self {
    case .null: ProtoValue(kind: .nullValue(ProtoNullValue(rawValue: 0)))
    case .bool(let value): ProtoValue(kind: .boolValue(value))
    case .integer(let value): ProtoValue(kind: .numberValue(Double(value)))
    case .unsigned(let value): ProtoValue(kind: .numberValue(Double(value)))
    case .number(let value): ProtoValue(kind: .numberValue(value))
    case .string(let value), .digits(let value): ProtoValue(kind: .stringValue(value))
    case .array(let values):
      ProtoValue(kind: .listValue(ProtoListValue(values: values.map(\.proto))))
    case .object:
      ProtoValue(kind: .structValue(ProtoStruct(fields: (fields ?? [:]).mapValues(\.proto))))
    }
  }
}
