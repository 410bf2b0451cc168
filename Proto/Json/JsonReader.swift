/// How large a JSON value may be that strangers send: what is deeper or has more parts is refused. Bytes are bounded where they
/// come in.
public struct JsonBounds: Sendable {
  /// Levels of arrays and objects.
  public var depth: Int
  /// Values, each array and object counted with its parts.
  public var values: Int
  /// An integer outside `Int64` is read as `digits`, for JSON that is passed on. False: as the nearest `number`.
  public var keepsDigits: Bool
  /// A member may appear twice, and a comma may follow the last entry. The C interface accepts both.
  public var isLenient = false

  /// The default bounds, with `keepsDigits`.
  public static let exact = JsonBounds(keepsDigits: true)

  public init(depth: Int = 32, values: Int = 100_000, keepsDigits: Bool = false) {
    self.keepsDigits = keepsDigits
    self.depth = depth
    self.values = values
  }
}

/// Where and why bytes are not the JSON that we accept.
public struct JsonSyntaxError: Error, CustomStringConvertible {
  var line: Int
  /// In characters, from 1.
  var column: Int
  var why: String
  public var description: String { "line \(line), column \(column): \(why)" }
}

/// Reads one JSON value front to back (RFC 8259). Strict: no duplicate member, no lone surrogate, nothing after the value.
public struct JsonReader {
  private let bytes: [UInt8]
  private let bounds: JsonBounds
  private var at = 0
  private var values = 0
  /// Known better than by the byte at which reading ended.
  private var why: String?

  public static func read(
    _ bytes: [UInt8], within bounds: JsonBounds = JsonBounds()
  ) throws(JsonSyntaxError) -> JsonValue {
    var reader = JsonReader(bytes, within: bounds)
    guard let value = reader.document() else { throw reader.problem }
    return value
  }

  init(_ bytes: [UInt8], within bounds: JsonBounds) {
    self.bytes = bytes
    self.bounds = bounds
  }

  /// nil when the bytes are not one value.
  mutating func document() -> JsonValue? {
    skipSpace()
    guard let value = value(depth: 0) else { return nil }
    skipSpace()
    return at == bytes.count ? value : nil
  }

  private var problem: JsonSyntaxError {
    let before = bytes.prefix(at)
    // Bytes that go on with a character begin none.
    let column = before.reversed().prefix { $0 != 0x0a }.count { $0 & 0xc0 != 0x80 } + 1
    return JsonSyntaxError(line: before.count { $0 == 0x0a } + 1, column: column, why: why ?? found)
  }

  /// Names what stands where reading ended.
  private var found: String {
    guard let next else { return "it ends too soon" }
    let rest = bytes[at...]
    if next == UInt8(ascii: "'") { return "texts stand between \" and \", not ' and '" }
    if [0x98, 0x99, 0x9c, 0x9d, 0x9e].contains(where: { rest.starts(with: [0xe2, 0x80, $0]) }) {
      return "texts stand between straight quotes (\"), not curly ones"
    }
    if next == UInt8(ascii: "}") || next == UInt8(ascii: "]"),
      bytes[..<at].last(where: { $0 > 0x20 }) == UInt8(ascii: ",")
    {
      return "there is a comma behind the last entry"
    }
    if next == UInt8(ascii: "`") { return "` belongs to the page that this was copied from" }
    if next == UInt8(ascii: "/") || next == UInt8(ascii: "#") { return "JSON has no comments" }
    if rest.starts(with: [0xc2, 0xa0]) { return "there is a non-breaking space" }
    guard next > 0x20, next < 0x7f else { return "an unexpected character" }
    return "\(Character(Unicode.Scalar(next))) is not expected here"
  }

  private var next: UInt8? { at < bytes.count ? bytes[at] : nil }

  private mutating func skipSpace() {
    while let c = next, c == 0x20 || c == 0x09 || c == 0x0a || c == 0x0d { at += 1 }
  }

  private mutating func take(_ byte: UInt8) -> Bool {
    guard next == byte else { return false }
    at += 1
    return true
  }

  private mutating func value(depth: Int) -> JsonValue? {
    values += 1
    guard values <= bounds.values, depth <= bounds.depth else {
      why = "it is deeper, or has more parts, than any request"
      return nil
    }
    switch next {
    case UInt8(ascii: "\""): return string().map { .string($0) }
    case UInt8(ascii: "{"): return object(depth: depth)
    case UInt8(ascii: "["): return array(depth: depth)
    case UInt8(ascii: "t"): return word("true") ? .bool(true) : nil
    case UInt8(ascii: "f"): return word("false") ? .bool(false) : nil
    case UInt8(ascii: "n"): return word("null") ? .null : nil
    default: return number()
    }
  }

  private mutating func word(_ text: String) -> Bool {
    guard bytes[at...].starts(with: text.utf8) else { return false }
    at += text.utf8.count
    return true
  }

  private mutating func object(depth: Int) -> JsonValue? {
    at += 1
    var members: [JsonMember] = []
    var names: Set<String> = []
    skipSpace()
    if take(UInt8(ascii: "}")) { return .object([]) }
    repeat {
      skipSpace()
      if bounds.isLenient, !members.isEmpty, next == UInt8(ascii: "}") { break }
      guard let name = string() else { return nil }
      guard names.insert(name).inserted || bounds.isLenient else {
        why = "`\(name)` appears twice"
        return nil
      }
      skipSpace()
      guard take(UInt8(ascii: ":")) else { return nil }
      skipSpace()
      guard let value = value(depth: depth + 1) else { return nil }
      members.append((name, value))
      skipSpace()
    } while take(UInt8(ascii: ","))
    return take(UInt8(ascii: "}")) ? .object(members) : nil
  }

  private mutating func array(depth: Int) -> JsonValue? {
    at += 1
    var items: [JsonValue] = []
    skipSpace()
    if take(UInt8(ascii: "]")) { return .array([]) }
    repeat {
      skipSpace()
      if bounds.isLenient, !items.isEmpty, next == UInt8(ascii: "]") { break }
      guard let item = value(depth: depth + 1) else { return nil }
      items.append(item)
      skipSpace()
    } while take(UInt8(ascii: ","))
    return take(UInt8(ascii: "]")) ? .array(items) : nil
  }

  /// An integer when it is written as one and fits, else the nearest number.
  private mutating func number() -> JsonValue? {
    let start = at
    _ = take(UInt8(ascii: "-"))
    let leading = next
    guard let digits = digits() else { return nil }
    if leading == UInt8(ascii: "0"), digits > 1 {
      return refuse(at: start, "a number begins with 0")
    }
    var whole = true
    if take(UInt8(ascii: ".")) {
      whole = false
      guard self.digits() != nil else { return nil }
    }
    if let c = next, c | 0x20 == UInt8(ascii: "e") {
      whole = false
      at += 1
      if next == UInt8(ascii: "+") || next == UInt8(ascii: "-") { at += 1 }
      guard self.digits() != nil else { return nil }
    }
    if whole, bounds.keepsDigits {
      let text = String(decoding: bytes[start..<at], as: UTF8.self)
      return Int64(text).map { .integer($0) } ?? .digits(text)
    }
    // Longer ones say nothing more.
    if at - start <= 64 {
      let text = String(decoding: bytes[start..<at], as: UTF8.self)
      if whole, let integer = Int64(text) { return .integer(integer) }
      if let number = Double(text), number.isFinite { return .number(number) }
    }
    return refuse(at: start, "a number is too large or too long")
  }

  private mutating func refuse(at place: Int, _ reason: String) -> JsonValue? {
    at = place
    why = reason
    return nil
  }

  /// How many there are; nil for none.
  private mutating func digits() -> Int? {
    let start = at
    while let c = next, (0x30...0x39).contains(c) { at += 1 }
    return at > start ? at - start : nil
  }

  private mutating func string() -> String? {
    guard take(UInt8(ascii: "\"")) else { return nil }
    var out: [UInt8] = []
    var start = at
    while let c = next {
      switch c {
      case UInt8(ascii: "\""):
        let text: String?
        if out.isEmpty {
          text = String(validating: bytes[start..<at], as: UTF8.self)
        } else {
          text = String(validating: out + bytes[start..<at], as: UTF8.self)
        }
        if text == nil { why = "a text that is not UTF-8" }
        at += 1
        return text
      case UInt8(ascii: "\\"):
        out += bytes[start..<at]
        at += 1
        guard let scalar = escape() else { return nil }
        out += Array(String(scalar).utf8)
        start = at
      case 0..<0x20:
        why = "a tab, line end or other control character in a text: write \\t, \\n or \\u00.."
        return nil
      default: at += 1
      }
    }
    return nil
  }

  private mutating func escape() -> Unicode.Scalar? {
    guard let c = next else { return nil }
    at += 1
    switch c {
    case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): return Unicode.Scalar(c)
    case UInt8(ascii: "b"): return "\u{8}"
    case UInt8(ascii: "f"): return "\u{c}"
    case UInt8(ascii: "n"): return "\n"
    case UInt8(ascii: "r"): return "\r"
    case UInt8(ascii: "t"): return "\t"
    case UInt8(ascii: "u"):
      guard let first = unit() else { return nil }
      guard (0xd800..<0xdc00).contains(first) else { return Unicode.Scalar(first) }
      guard take(UInt8(ascii: "\\")), take(UInt8(ascii: "u")), let second = unit(),
        (0xdc00..<0xe000).contains(second)
      else { return nil }
      return Unicode.Scalar(0x10000 + (first - 0xd800) << 10 + (second - 0xdc00))
    default: return nil
    }
  }

  private mutating func unit() -> UInt32? {
    var value: UInt32 = 0
    for _ in 0..<4 {
      guard let c = next, let digit = Character(Unicode.Scalar(c)).hexDigitValue else { return nil }
      at += 1
      value = value << 4 | UInt32(digit)
    }
    return value
  }
}
