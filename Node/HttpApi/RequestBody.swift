import Base
import Json
import Settings
import Trust

/// The members of a JSON request body, taken by name and type. Refusals name the member.
struct RequestBody {
  /// No request is deeper or has more parts.
  static let bounds = JsonBounds(depth: 16, values: 4_096)
  /// The exception is a request with a JWKS.
  private static let keySetBounds = JsonBounds(depth: 16, values: 32 * TrustLimits.keys)

  private var members: [String: JsonValue] = [:]

  /// An empty body has no members. `known`: those that its route reads. Others are ignored, as the API says, but for one
  /// that is a slip of the pen: `ttl_second` must not make a token that lives longer than was meant.
  init(_ body: [UInt8], known: [String]) throws(Fault) {
    guard let text = SavedText.utf8(body) else {
      throw Fault(.badRequest, "the body says that it is UTF-16, and is not; JSON is UTF-8")
    }
    if text.isEmpty { return }
    let value: JsonValue
    do throws(JsonSyntaxError) {
      value = try JsonReader.read(
        text, within: known.contains("jwks") ? Self.keySetBounds : Self.bounds)
    } catch {
      throw Fault(.badRequest, "the body is not JSON: \(error)")
    }
    guard case .object(let list) = value else {
      throw Fault(.badRequest, "the body is not a JSON object")
    }
    for member in list { members[member.name] = member.value }
    for member in list where !known.contains(member.name) {
      if let meant = meant(by: member.name, known) {
        throw Fault(
          .badRequest, "`\(member.name)` is no member of this request; did you mean `\(meant)`?")
      }
    }
  }

  /// The known name that an unknown one was to be. Where that is there as well, the other is no slip.
  private func meant(by name: String, _ known: [String]) -> String? {
    func letters(_ text: String) -> String {
      text.lowercased().filter { $0 != "_" && $0 != "-" && $0 != " " }
    }
    let missing = known.filter { members[$0] == nil }
    return missing.first { letters($0) == letters(name) }
      ?? Suggestion.nearest(to: name, in: missing)
  }

  func string(_ name: String) throws(Fault) -> String {
    guard let value = try optionalString(name) else {
      throw Fault(.badRequest, "`\(name)` is missing")
    }
    return value
  }

  func optionalString(_ name: String) throws(Fault) -> String? {
    switch members[name] {
    case nil: return nil
    case .string(let value)?: return value
    default: throw Fault(.badRequest, "`\(name)` is not a string")
    }
  }

  func optionalInteger(_ name: String) throws(Fault) -> Int64? {
    switch members[name] {
    case nil: return nil
    case .integer(let value)?: return value
    case .number(let value)?:
      if let whole = Int64(exactly: value) { return whole }
      throw Fault(.badRequest, "`\(name)` is not a whole number, or too large")
    default: throw Fault(.badRequest, "`\(name)` is not a whole number")
    }
  }

  func optionalBool(_ name: String) throws(Fault) -> Bool? {
    switch members[name] {
    case nil: return nil
    case .bool(let value)?: return value
    default: throw Fault(.badRequest, "`\(name)` is neither true nor false")
    }
  }

  func has(_ name: String) -> Bool { members[name] != nil }

  /// `null` is there, and says: nothing.
  func isNull(_ name: String) -> Bool { members[name] == .null }

  /// JSON text without blanks; nil when the member is not there.
  func optionalObject(_ name: String) throws(Fault) -> String? {
    guard let value = members[name] else { return nil }
    guard case .object = value else { throw Fault(.badRequest, "`\(name)` is not an object") }
    return String(decoding: value.bytes, as: UTF8.self)
  }

  func texts(_ name: String) throws(Fault) -> [String: String] {
    guard let value = members[name] else { return [:] }
    guard let texts = value.texts else {
      throw Fault(.badRequest, "`\(name)` is not an object of strings")
    }
    return texts
  }

  func strings(_ name: String) throws(Fault) -> [String] {
    guard let value = members[name] else { return [] }
    guard case .array(let items) = value else {
      throw Fault(.badRequest, "`\(name)` is not a list of strings")
    }
    var out: [String] = []
    for item in items {
      guard case .string(let text) = item else {
        throw Fault(.badRequest, "`\(name)` is not a list of strings")
      }
      out.append(text)
    }
    return out
  }

  /// Standard base64 with padding (RFC 4648 section 4), in its one canonical form.
  func base64(_ name: String) throws(Fault) -> [UInt8] {
    guard let bytes = StandardBase64.decode(try string(name)) else {
      throw Fault(.badRequest, "`\(name)` is not standard base64 with padding")
    }
    return bytes
  }
}
