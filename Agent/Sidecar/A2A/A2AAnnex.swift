internal import Json
internal import TaskMessages
internal import WellKnownMessages

/// The fields of A2A that AgentAnycast's messages lack. They travel in a part's metadata under keys that begin with
/// `a2a.`, which every daemon passes on and the published SDK can read and set.
///
/// - `a2a.message`, on a message's first part: its `metadata`, `extensions` and `referenceTaskIds`.
/// - `a2a.request`, on a message's first part: the request's `metadata` and `tenant`.
/// - `a2a.artifact`, on an artifact's first part: its `description`, `metadata` and `extensions`.
/// - `a2a.task`, on the result's first part: the task's `metadata`.
/// - `a2a.data`, `a2a.filename` and `a2a.json_keys` describe their own part. A caller's key with one of these names gets the
///   prefix `a2a.key.`.
///
/// Content passes unchanged or is refused, with two exceptions. A2A 0.3 does not show the name or media type of a text or
/// data part. A gRPC caller reads an integer beyond 2^53 as text.
enum A2AAnnex: String {
  /// The data of a part as JSON, when a `Struct` does not hold it exactly.
  case data = "a2a.data"
  /// The name of a text or data part.
  case filename = "a2a.filename"
  /// A JSON list of the metadata keys whose values are JSON rather than text.
  case jsonKeys = "a2a.json_keys"
  /// On a first part: JSON objects with the further members of its message, artifact, request or task.
  case message = "a2a.message"
  case artifact = "a2a.artifact"
  case request = "a2a.request"
  case task = "a2a.task"

  /// Stands before a caller's own key that would be mistaken for one of these.
  fileprivate static let escape = "a2a.key."
}

extension AnycastPart {
  subscript(annex: A2AAnnex) -> String? {
    get { metadata[annex.rawValue] }
    set { metadata[annex.rawValue] = newValue }
  }

  /// The value of a data part; nil for other parts.
  var data: JsonValue? {
    guard case .dataPart(let part)? = content else { return nil }
    let held = part.data ?? ProtoStruct()
    // An agent may have changed the `Struct` and left the metadata.
    if let exact = self[.data].flatMap({ JsonValue(a2a: Array($0.utf8)) }),
      Self.structure(of: exact) == held
    {
      return exact
    }
    return JsonValue(ProtoValue(kind: .structValue(held)))
  }

  mutating func setData(_ value: JsonValue) {
    content = .dataPart(AnycastDataPart(data: Self.structure(of: value)))
    let changes = value.containsScalar { scalar in
      // `1.0` would come back as `1`.
      if case .number(let number) = scalar { return Int64(exactly: number) != nil }
      return scalar.isLargeInteger
    }
    if case .object = value, !changes { return }
    self[.data] = value.line
  }

  /// A value that is no object becomes the member `value`, as in a2a-sdk.
  private static func structure(of value: JsonValue) -> ProtoStruct {
    let proto = value.proto
    if case .structValue(let fields)? = proto.kind { return fields }
    return ProtoStruct(fields: ["value": proto])
  }

  /// The metadata as A2A has it: values of any type, and no annex.
  var a2aMetadata: [String: JsonValue] {
    let listed = self[.jsonKeys].flatMap { JsonValue(a2a: Array($0.utf8)) }
    let jsonKeys = Set(listed?.items.compactMap(\.text) ?? [])
    var all: [String: JsonValue] = [:]
    for (key, text) in metadata where A2AAnnex(rawValue: key) == nil {
      let name = key.hasPrefix(A2AAnnex.escape) ? String(key.dropFirst(A2AAnnex.escape.count)) : key
      all[name] = (jsonKeys.contains(key) ? JsonValue(a2a: Array(text.utf8)) : nil) ?? .string(text)
    }
    return all
  }

  mutating func addMetadata(_ all: [String: JsonValue]) {
    var jsonKeys: [String] = []
    for (name, value) in all {
      let isTaken = A2AAnnex(rawValue: name) != nil || name.hasPrefix(A2AAnnex.escape)
      let key = isTaken ? A2AAnnex.escape + name : name
      metadata[key] = value.text ?? value.line
      if value.text == nil { jsonKeys.append(key) }
    }
    if !jsonKeys.isEmpty { self[.jsonKeys] = JsonValue.strings(jsonKeys.sorted()).line }
  }

  /// Why A2A cannot carry the part; nil: it can.
  var flaw: String? {
    if content == nil { return "a part has no content (agentanycast 0.7.3 drops a part's data)" }
    let isEndless = data?.containsScalar { scalar in
      if case .number(let number) = scalar { !number.isFinite } else { false }
    }
    return isEndless == true ? "a data part has a number that is NaN or infinite" : nil
  }
}

extension [AnycastPart] {
  /// The members that the first part holds for the message, artifact, request or task.
  subscript(annex: A2AAnnex) -> [String: JsonValue] {
    get { first?[annex].flatMap { JsonValue(a2a: [UInt8]($0.utf8))?.fields } ?? [:] }
    set { if !isEmpty { self[0][annex] = newValue.isEmpty ? nil : JsonValue.keyed(newValue).line } }
  }
}
