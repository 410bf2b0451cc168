public import Base

/// A member of a JSON object.
public typealias JsonMember = (name: String, value: JsonValue)

/// Any value of JSON (RFC 8259). Members keep their order, and whole numbers all their digits.
public enum JsonValue: Equatable, Sendable {
  case null
  case bool(Bool)
  case integer(Int64)
  /// For writing all 64 bits; the reader gives `integer` or `number` instead.
  case unsigned(UInt64)
  /// An integer outside `Int64`, as it was written; see `JsonBounds.keepsDigits`.
  case digits(String)
  case number(Double)
  case string(String)
  case array([JsonValue])
  case object([JsonMember])

  /// A count; those beyond 2^63 do not come up.
  public static func count(_ value: some BinaryInteger) -> JsonValue {
    .integer(Int64(clamping: value))
  }

  public static func strings(_ texts: [String]) -> JsonValue { .array(texts.map { .string($0) }) }

  /// Members count in their order, and `1` is not `1.0`.
  public static func == (a: JsonValue, b: JsonValue) -> Bool {
    switch (a, b) {
    case (.null, .null): true
    case (.bool(let a), .bool(let b)): a == b
    case (.integer(let a), .integer(let b)): a == b
    case (.unsigned(let a), .unsigned(let b)): a == b
    case (.digits(let a), .digits(let b)): a == b
    case (.number(let a), .number(let b)): a == b
    case (.string(let a), .string(let b)): a == b
    case (.array(let a), .array(let b)): a == b
    case (.object(let a), .object(let b)):
      a.elementsEqual(b) { $0.name == $1.name && $0.value == $1.value }
    default: false
    }
  }

  /// nil when the bytes are not one JSON value within the bounds.
  public init?(parsing bytes: [UInt8], within bounds: JsonBounds = JsonBounds()) {
    var reader = JsonReader(bytes, within: bounds)
    guard let value = reader.document() else { return nil }
    self = value
  }

  // MARK: parts

  /// The member of an object; nil when there is none, and for other values.
  public subscript(_ name: String) -> JsonValue? {
    guard case .object(let members) = self else { return nil }
    return members.first { $0.name == name }?.value
  }

  /// nil for other values than strings.
  public var text: String? { if case .string(let text) = self { text } else { nil } }

  /// Empty for other values than arrays.
  public var items: [JsonValue] { if case .array(let items) = self { items } else { [] } }

  /// A whole number, however it is written: `1.0` is 1.
  public var whole: Int64? {
    switch self {
    case .integer(let value): value
    case .unsigned(let value): Int64(exactly: value)
    case .number(let value): Int64(exactly: value)
    default: nil
    }
  }

  // MARK: writing

  /// UTF-8 in one line: control characters are escaped.
  public var bytes: [UInt8] { bytes(.standard) }

  /// UTF-8 in one line, or `indented` with a line for each part and two spaces a level.
  public func bytes(_ quoting: JsonQuoting, indented: Bool = false) -> [UInt8] {
    var out: [UInt8] = []
    write(to: &out, quoting, level: indented ? 0 : nil)
    return out
  }

  /// `level` nil: in one line.
  private func write(to out: inout [UInt8], _ quoting: JsonQuoting, level: Int?) {
    let inner = level.map { $0 + 1 }
    switch self {
    case .null: out += "null".utf8
    case .bool(let value): out += "\(value)".utf8
    case .integer(let value): out += "\(value)".utf8
    case .unsigned(let value): out += "\(value)".utf8
    case .digits(let text): out += text.utf8
    case .number(let value): out += (value.isFinite ? "\(value)" : "null").utf8
    case .string(let text): quoting.append(text, to: &out)
    case .array(let items):
      out.append(UInt8(ascii: "["))
      for (index, item) in items.enumerated() {
        if index > 0 { out.append(UInt8(ascii: ",")) }
        Self.beginLine(inner, &out)
        item.write(to: &out, quoting, level: inner)
      }
      if !items.isEmpty { Self.beginLine(level, &out) }
      out.append(UInt8(ascii: "]"))
    case .object(let members):
      out.append(UInt8(ascii: "{"))
      for (index, member) in members.enumerated() {
        if index > 0 { out.append(UInt8(ascii: ",")) }
        Self.beginLine(inner, &out)
        quoting.append(member.name, to: &out)
        out += (level == nil ? ":" : ": ").utf8
        member.value.write(to: &out, quoting, level: inner)
      }
      if !members.isEmpty { Self.beginLine(level, &out) }
      out.append(UInt8(ascii: "}"))
    }
  }

  private static func beginLine(_ level: Int?, _ out: inout [UInt8]) {
    if let level { out += [0x0a] + repeatElement(0x20, count: 2 * level) }
  }
}
