internal import Base
internal import Json
internal import Patterns

/// A value inside a schema's document. Its readers throw errors that name its location.
struct SchemaPart {
  let value: JsonValue
  /// `#` and a JSON Pointer (RFC 6901).
  let location: String

  subscript(_ name: String) -> SchemaPart? { value[name].map { child(name, $0) } }

  private func child(_ name: String, _ value: JsonValue) -> SchemaPart {
    let token = name.unicodeScalars.map { $0 == "~" ? "~0" : $0 == "/" ? "~1" : String($0) }
    return SchemaPart(value: value, location: "\(location)/\(token.joined())")
  }

  /// Returns the part that a JSON Pointer leads to from here.
  func following(_ pointer: String) -> SchemaPart? {
    var part = self
    let tokens = pointer.unicodeScalars.split(separator: "/", omittingEmptySubsequences: false)
    for token in tokens.dropFirst() {
      let name = unescaped(token: String(token))
      if let member = part[name] {
        part = member
      } else if let index = Int(name), part.value.items.indices.contains(index) {
        part = part.child("\(index)", part.value.items[index])
      } else {
        return nil
      }
    }
    return part
  }

  func error(_ reason: String) -> SchemaError { SchemaError(at: location, reason) }

  func text() throws(SchemaError) -> String {
    guard let text = value.text else { throw error("must be a string") }
    return text
  }

  func flag() throws(SchemaError) -> Bool {
    guard case .bool(let flag) = value else { throw error("must be true or false") }
    return flag
  }

  func count() throws(SchemaError) -> Int64 {
    guard let count = value.whole, count >= 0 else { throw error("must be an integer from 0") }
    return count
  }

  func items() throws(SchemaError) -> [SchemaPart] {
    guard case .array(let items) = value else { throw error("must be an array") }
    return items.enumerated().map { child("\($0)", $1) }
  }

  func members() throws(SchemaError) -> [(name: String, part: SchemaPart)] {
    guard case .object(let members) = value else { throw error("must be an object") }
    return members.map { ($0.name, child($0.name, $0.value)) }
  }

  func names() throws(SchemaError) -> [ExactText] {
    try items().map { item throws(SchemaError) in ExactText(try item.text()) }
  }

  func pattern(_ source: String) throws(SchemaError) -> Pattern {
    do {
      return try Pattern(source)
    } catch {
      throw self.error("is not a usable regular expression: \(error)")
    }
  }
}

/// Reads a token of a JSON Pointer, in which `~1` is a slash and `~0` a tilde (RFC 6901 section 4).
private func unescaped(token: String) -> String {
  let parts = token.split(separator: "~", omittingEmptySubsequences: false)
  return parts.dropFirst().reduce(String(parts[0])) { name, part in
    if part.first == "1" { return name + "/" + String(part.dropFirst()) }
    return name + "~" + String(part.dropFirst(part.first == "0" ? 1 : 0))
  }
}
