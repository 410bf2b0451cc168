internal import Base
internal import Json

/// Turns a schema's document into a `SchemaGraph`: it reads all subschemas, and then resolves their references.
struct SchemaCompiler {
  private enum Draft: String {
    case draft4 = "draft-04"
    case draft6 = "draft-06"
    case draft7 = "draft-07"
    case draft2019 = "draft/2019-09"
    case draft2020 = "draft/2020-12"

    var ignoresSiblingsOfRef: Bool { self != .draft2019 && self != .draft2020 }
  }

  /// The settings that a subschema inherits from the one around it.
  private struct Scope {
    var base = SchemaUri.defaultBase
    var resource: SchemaID = 0
    var draft = Draft.draft2020
  }

  private struct Reference {
    var part: SchemaPart
    var uri: SchemaUri
    var isDynamic: Bool
    var holder: SchemaID
  }

  private var graph = SchemaGraph()
  /// The source of each subschema, by its id.
  private var sources: [(part: SchemaPart, scope: Scope)] = []
  private var idsByLocation: [String: SchemaID] = [:]
  /// The subschemas that have an `$id` or an anchor.
  private var idsByUri: [String: SchemaID] = [SchemaUri.defaultBase: 0]
  private var unread: [SchemaID] = []
  private var unresolved: [Reference] = []

  static func compile(_ document: JsonValue) throws(SchemaError) -> SchemaGraph {
    var compiler = SchemaCompiler()
    _ = compiler.add(SchemaPart(value: document, location: "#"), Scope())
    while true {
      while let id = compiler.unread.popLast() { try compiler.read(id) }
      // A pointer into an unknown keyword, such as OpenAPI's `components`, adds further subschemas.
      guard let reference = compiler.unresolved.popLast() else { break }
      try compiler.resolve(reference)
    }
    if let id = compiler.graph.findEndlessLoop() {
      throw compiler.sources[id].part.error("is reached by an endless loop of references")
    }
    return compiler.graph
  }

  /// Returns a subschema's id, and queues the subschema for reading if it is new.
  private mutating func add(_ part: SchemaPart, _ scope: Scope) -> SchemaID {
    if let known = idsByLocation[part.location] { return known }
    let id = sources.count
    sources.append((part, scope))
    graph.subschemas.append(Subschema(resource: scope.resource))
    idsByLocation[part.location] = id
    unread.append(id)
    return id
  }

  private mutating func add(_ keyword: String, of part: SchemaPart, _ scope: Scope) -> SchemaID? {
    part[keyword].map { add($0, scope) }
  }

  private mutating func read(_ id: SchemaID) throws(SchemaError) {
    var (part, scope) = sources[id]
    if case .bool(let admitsAll) = part.value {
      graph.subschemas[id].rules = admitsAll ? [] : [.assertion(.never)]
      return
    }
    guard part.value.type == .object else { throw part.error("must be an object, true or false") }
    if let dialect = part["$schema"] { scope.draft = try Self.draft(dialect) }
    if let old = part["$recursiveRef"] { throw old.error("is not supported: use $dynamicRef") }
    let isOnlyReference = scope.draft.ignoresSiblingsOfRef && part["$ref"] != nil
    if !isOnlyReference { try identify(id, &scope) }
    sources[id].scope = scope
    graph.subschemas[id].resource = scope.resource
    for keyword in ["$defs", "definitions"] {
      for definition in try part[keyword]?.members() ?? [] { _ = add(definition.part, scope) }
    }
    for keyword in ["$ref", "$dynamicRef"] {
      guard let target = part[keyword] else { continue }
      let uri = SchemaUri(try target.text(), base: scope.base)
      unresolved.append(Reference(part: target, uri: uri, isDynamic: keyword != "$ref", holder: id))
    }
    if isOnlyReference { return }
    var rules = try part.valueAssertions().map(Rule.assertion)
    rules += try objectRules(part, scope)
    rules += try arrayRules(part, scope)
    rules += try inPlaceRules(part, scope)
    for (keyword, type) in [
      ("unevaluatedItems", JsonType.array), ("unevaluatedProperties", .object),
    ] {
      guard let rest = add(keyword, of: part, scope) else { continue }
      rules.append(.unevaluated(type, rest))
      graph.tracksEvaluation = true
    }
    graph.subschemas[id].rules = rules
  }

  // MARK: identifiers and references

  private static func draft(_ part: SchemaPart) throws(SchemaError) -> Draft {
    let segments = try part.text().prefix { $0 != "#" }.split(separator: "/").dropFirst()
    let name = segments.dropFirst().dropLast().joined(separator: "/")
    guard segments.first == "json-schema.org", segments.last == "schema",
      let draft = name.isEmpty ? .draft2020 : Draft(rawValue: name)
    else {
      throw part.error("names an unknown dialect: use https://json-schema.org/draft/2020-12/schema")
    }
    return draft
  }

  /// Registers a subschema's `$id` and anchors.
  private mutating func identify(_ id: SchemaID, _ scope: inout Scope) throws(SchemaError) {
    let part = sources[id].part
    if let identifier = part[scope.draft == .draft4 ? "id" : "$id"] {
      let uri = SchemaUri(try identifier.text(), base: scope.base)
      if uri.resource != scope.base {
        scope.base = uri.resource
        scope.resource = id
        try register(id, as: uri.resource, by: identifier)
      }
      // Up to draft 7, a fragment in `$id` is an anchor.
      if !uri.fragment.isEmpty, !uri.fragment.hasPrefix("/") {
        try register(id, as: "\(scope.base)#\(uri.fragment)", by: identifier)
      }
    }
    for case let anchor? in [part["$anchor"], part["$dynamicAnchor"]] {
      let name = try anchor.text()
      try register(id, as: "\(scope.base)#\(name)", by: anchor)
    }
    if let name = try part["$dynamicAnchor"]?.text() {
      graph.dynamicAnchors[name, default: [:]][scope.resource] = id
    }
  }

  private mutating func register(_ id: SchemaID, as uri: String, by part: SchemaPart)
    throws(SchemaError)
  {
    // A generator that inlines a type twice repeats its `$id`, which is harmless.
    if let other = idsByUri[uri], sources[other].part.value != sources[id].part.value {
      throw part.error("is also the identifier of \(sources[other].part.location)")
    }
    idsByUri[uri] = id
  }

  private mutating func resolve(_ reference: Reference) throws(SchemaError) {
    let quoted = reference.part.value.excerpt
    guard let root = idsByUri[reference.uri.resource] else {
      throw reference.part.error(
        "refers to another document, \(quoted), which is never fetched: copy it into $defs")
    }
    let fragment = reference.uri.fragment
    let (part, scope) = sources[root]
    let target =
      fragment.isEmpty || fragment.utf8.first == UInt8(ascii: "/")
      ? part.following(fragment).map { add($0, scope) } : idsByUri["\(scope.base)#\(fragment)"]
    guard let target else { throw reference.part.error("refers to \(quoted), which is missing") }
    let isDynamic = reference.isDynamic && graph.dynamicAnchors[fragment]?[root] == target
    graph.subschemas[reference.holder].rules.insert(
      isDynamic ? .dynamicReference(anchor: fragment, fallback: target) : .reference(target), at: 0)
  }

  // MARK: keywords with subschemas

  private mutating func objectRules(_ part: SchemaPart, _ scope: Scope) throws(SchemaError)
    -> [Rule]
  {
    var tags = MemberSchemas()
    var members = MemberSchemas(additional: add("additionalProperties", of: part, scope))
    for (name, property) in try part["properties"]?.members() ?? [] {
      let id = add(property, scope)
      members.named[ExactText(name)] = id
      let isTag = property.value["const"] != nil || property.value["enum"]?.items.count == 1
      if isTag { tags.named[ExactText(name)] = id }
    }
    for (source, property) in try part["patternProperties"]?.members() ?? [] {
      members.patterned.append((try property.pattern(source), add(property, scope)))
    }
    // Constant members go first, so that the wrong branch of a tagged union fails for its tag.
    var rules: [Rule] = tags.named.isEmpty ? [] : [.members(tags)]
    rules += try part.presenceAssertions().map(Rule.assertion)
    if let names = add("propertyNames", of: part, scope) { rules.append(.propertyNames(names)) }
    if !members.named.isEmpty || !members.patterned.isEmpty || members.additional != nil {
      rules.append(.members(members))
    }
    return rules
  }

  private mutating func arrayRules(_ part: SchemaPart, _ scope: Scope) throws(SchemaError) -> [Rule]
  {
    // Before 2020-12, a tuple is an array in `items`.
    let isOldTuple = part["items"]?.value.type == .array && part["prefixItems"] == nil
    let prefix = try part[isOldTuple ? "items" : "prefixItems"]?.items().map { add($0, scope) }
    let rest = add(isOldTuple ? "additionalItems" : "items", of: part, scope)
    var rules: [Rule] = []
    if prefix != nil || rest != nil { rules.append(.items(prefix: prefix ?? [], rest: rest)) }
    if let wanted = add("contains", of: part, scope) {
      let minimum = try part["minContains"]?.count() ?? 1
      let maximum = try part["maxContains"]?.count() ?? .max
      rules.append(.contains(wanted, minimum: minimum, maximum: maximum))
    }
    return rules
  }

  private mutating func inPlaceRules(_ part: SchemaPart, _ scope: Scope) throws(SchemaError)
    -> [Rule]
  {
    var rules: [Rule] = []
    if let list = part["allOf"] { rules += try branches(list, scope).map(Rule.reference) }
    if let list = part["anyOf"] { rules.append(.anyOf(try branches(list, scope))) }
    if let list = part["oneOf"] { rules.append(.oneOf(try branches(list, scope))) }
    if let excluded = add("not", of: part, scope) { rules.append(.not(excluded)) }
    let then = add("then", of: part, scope)
    let otherwise = add("else", of: part, scope)
    if let test = add("if", of: part, scope) {
      rules.append(.condition(test, then: then, else: otherwise))
    }
    var dependents = try part["dependentSchemas"]?.members() ?? []
    dependents += try part["dependencies"]?.members().filter { $0.part.value.type != .array } ?? []
    return rules + dependents.map { .dependentSchema(ExactText($0.name), add($0.part, scope)) }
  }

  private mutating func branches(_ list: SchemaPart, _ scope: Scope) throws(SchemaError)
    -> [SchemaID]
  {
    let parts = try list.items()
    guard !parts.isEmpty else { throw list.error("must have at least one schema") }
    return parts.map { add($0, scope) }
  }
}
