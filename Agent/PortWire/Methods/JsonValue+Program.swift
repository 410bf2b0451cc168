package import Json

extension JsonValue {
  /// Reads JSON that the agent's own program has written.
  init?(ofProgram json: String) {
    var bounds = JsonBounds(values: .max, keepsDigits: true)
    bounds.isLenient = true
    self.init(parsing: Array(json.utf8), within: bounds)
  }

  package static func fields(_ fields: KeyValuePairs<String, JsonValue>) -> JsonValue {
    .object(fields.map { ($0.key, $0.value) })
  }

  /// The members that are strings; empty for other values than objects.
  var textMembers: [String: String] {
    guard case .object(let members) = self else { return [:] }
    var texts: [String: String] = [:]
    for (name, value) in members where texts[name] == nil { texts[name] = value.text }
    return texts
  }

  /// nil unless this is an object of strings.
  var namedTexts: [String: String]? {
    guard case .object(let members) = self else { return nil }
    return members.allSatisfy { $0.value.text != nil } ? textMembers : nil
  }

  /// nil unless this is an array of strings.
  var listedTexts: [String]? {
    guard case .array(let items) = self else { return nil }
    let texts: [String] = items.compactMap { $0.text }
    return texts.count == items.count ? texts : nil
  }
}
