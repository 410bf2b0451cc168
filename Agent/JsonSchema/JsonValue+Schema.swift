internal import Json

/// The values of the keyword `type`.
enum JsonType: String {
  case null, boolean, integer, number, string, array, object

  var phrase: String {
    switch self {
    case .null: "null"
    case .integer, .array, .object: "an \(rawValue)"
    case .boolean, .number, .string: "a \(rawValue)"
    }
  }
}

extension JsonValue {
  /// The narrowest type: `1.0` is an integer.
  var type: JsonType {
    switch self {
    case .null: .null
    case .bool: .boolean
    case .integer, .unsigned, .digits: .integer
    case .number(let value): value == value.rounded() ? .integer : .number
    case .string: .string
    case .array: .array
    case .object: .object
    }
  }

  var isContainer: Bool { type == .array || type == .object }

  /// Empty for other values than objects.
  var members: [JsonMember] { if case .object(let members) = self { members } else { [] } }

  /// The value as JSON, shortened for a message.
  var excerpt: String { String(decoding: bytes, as: UTF8.self).shortened }

  /// Bytes that are equal for values that JSON Schema calls equal: whatever the order of members or the spelling of numbers.
  var canonicalBytes: [UInt8] {
    var out: [UInt8] = []
    appendCanonical(to: &out)
    return out
  }

  private func appendCanonical(to out: inout [UInt8]) {
    switch self {
    case .string(let text):
      out.append(UInt8(ascii: "\""))
      out += text.utf8
    case .array(let items):
      out.append(UInt8(ascii: "["))
      for item in items { item.appendCanonical(to: &out) }
    case .object(let members):
      out.append(UInt8(ascii: "{"))
      for member in members.sorted(by: { $0.name < $1.name }) {
        JsonValue.string(member.name).appendCanonical(to: &out)
        member.value.appendCanonical(to: &out)
      }
    default: out += DecimalNumber(self)?.canonicalBytes ?? bytes
    }
    // No UTF-8 has this byte, so it marks the end of each value.
    out.append(0xff)
  }
}

extension String {
  /// The beginning of the text, for a message.
  var shortened: String {
    let head = String(UnicodeScalarView(unicodeScalars.prefix(SchemaLimits.quotedCharacters)))
    return head.utf8.count < utf8.count ? head + "..." : head
  }
}
