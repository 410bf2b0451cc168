internal import Base
internal import Json
internal import Patterns

// The keywords of JSON Schema Validation 2020-12, section 6.
extension SchemaPart {
  /// Reads the assertions of a subschema, except those that require members.
  func valueAssertions() throws(SchemaError) -> [Assertion] {
    var all: [Assertion] = []
    if let part = self["type"] { all.append(.type(try part.types())) }
    if let part = self["const"] { all.append(Self.choice([part])) }
    if let part = self["enum"] { all.append(Self.choice(try part.items())) }
    all += try bounds("minimum", .atLeast, exclusive: "exclusiveMinimum", .above)
    all += try bounds("maximum", .atMost, exclusive: "exclusiveMaximum", .below)
    if let part = self["multipleOf"] {
      guard let divisor = DecimalNumber(part.value), divisor.isUsableDivisor else {
        throw part.error("must be a number above 0 with at most 18 significant digits")
      }
      all.append(.multiple(of: divisor, reason: "must be a multiple of \(part.value.excerpt)"))
    }
    all += try sizes("Length", of: .string, unit: "character")
    all += try sizes("Items", of: .array, unit: "item")
    all += try sizes("Properties", of: .object, unit: "field")
    if let part = self["pattern"] {
      let pattern = try part.pattern(part.text())
      all.append(.pattern(pattern, reason: "must match the pattern \(pattern.source.shortened)"))
    }
    if try self["uniqueItems"]?.flag() == true { all.append(.uniqueItems) }
    return all
  }

  /// Reads `required`, `dependentRequired`, and the lists of draft 7's `dependencies`.
  func presenceAssertions() throws(SchemaError) -> [Assertion] {
    var all: [Assertion] = []
    if let part = self["required"] {
      all.append(.required(try part.names(), with: nil, reason: "is required"))
    }
    var lists = try self["dependentRequired"]?.members() ?? []
    lists += try self["dependencies"]?.members().filter { $0.part.value.type == .array } ?? []
    for (name, part) in lists {
      let reason = "is required together with \(JsonValue.string(name).excerpt)"
      all.append(.required(try part.names(), with: ExactText(name), reason: reason))
    }
    return all
  }

  private func types() throws(SchemaError) -> [JsonType] {
    let names = value.items.isEmpty ? [value] : value.items
    let types = names.compactMap { $0.text.flatMap(JsonType.init) }
    guard Set(types).count == names.count else {
      throw error(
        "must be \"object\", \"array\", \"string\", \"number\", \"integer\", \"boolean\", \"null\", "
          + "or an array of different ones")
    }
    return types
  }

  private static func choice(_ parts: [SchemaPart]) -> Assertion {
    .choice(
      Set(parts.map { $0.value.canonicalBytes }),
      quoted: parts.prefix(SchemaLimits.quotedChoices + 1).map { $0.value.excerpt })
  }

  private func bounds(
    _ keyword: String, _ relation: NumberBound.Relation, exclusive: String,
    _ strict: NumberBound.Relation
  ) throws(SchemaError) -> [Assertion] {
    // In draft 4 the exclusive keyword is a flag for the other one.
    if case .bool(let isExclusive) = value[exclusive], let part = self[keyword] {
      return [try part.bound(isExclusive ? strict : relation)]
    }
    return try [self[keyword]?.bound(relation), self[exclusive]?.bound(strict)].compactMap { $0 }
  }

  private func bound(_ relation: NumberBound.Relation) throws(SchemaError) -> Assertion {
    guard let bound = NumberBound(relation, value) else { throw error("must be a number") }
    return .bound(bound)
  }

  private func sizes(_ suffix: String, of type: JsonType, unit: String) throws(SchemaError)
    -> [Assertion]
  {
    func counted(_ count: Int64) -> String { "\(count) \(unit)\(count == 1 ? "" : "s")" }
    var all: [Assertion] = []
    if let least = try self["min" + suffix]?.count() {
      all.append(.size(type, least...Int64.max, reason: "must have at least \(counted(least))"))
    }
    if let most = try self["max" + suffix]?.count() {
      all.append(.size(type, 0...most, reason: "must have at most \(counted(most))"))
    }
    return all
  }
}
