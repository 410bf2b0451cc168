internal import Base
internal import Json

/// One check of a value against a schema (JSON Schema Core 2020-12, sections 10 and 11). It stops at the first mismatch.
struct Validator {
  /// The positions of the items or members of the present value that a successful subschema has evaluated.
  private typealias Evaluated = Set<Int>

  private let graph: SchemaGraph
  private var budget: Budget
  /// The resource of each subschema that is being applied, outermost first: the dynamic scope.
  private var scope: [SchemaID] = []
  /// The way to the present value. After a throw, it leads to where the limit was reached.
  private var path: [PathStep] = []

  init(_ graph: SchemaGraph, steps: Int) {
    self.graph = graph
    budget = Budget(steps: steps)
  }

  mutating func validate(_ value: JsonValue) -> SchemaViolation? {
    do {
      return try apply(0, to: value)?.violation
    } catch {
      return SchemaViolation(at: path, reason: "is too complex to check against the schema")
    }
  }

  private mutating func apply(_ id: SchemaID, to value: JsonValue) throws(LimitReached) -> Mismatch?
  {
    var discarded = Evaluated()
    return try apply(id, to: value, &discarded)
  }

  private mutating func apply(_ id: SchemaID, to part: JsonValue, at step: PathStep)
    throws(LimitReached) -> Mismatch?
  {
    path.append(step)
    let mismatch = try apply(id, to: part)
    path.removeLast()
    return mismatch?.inside(step)
  }

  private mutating func apply(_ id: SchemaID, to value: JsonValue, _ evaluated: inout Evaluated)
    throws(LimitReached) -> Mismatch?
  {
    guard scope.count < SchemaLimits.nesting else { throw LimitReached() }
    let subschema = graph.subschemas[id]
    try budget.spend(1 + subschema.rules.count)
    scope.append(subschema.resource)
    defer { scope.removeLast() }
    var own = Evaluated()
    for rule in subschema.rules {
      if let mismatch = try apply(rule, to: value, &own) { return mismatch }
    }
    if !own.isEmpty {
      try budget.spend(own.count)
      evaluated.formUnion(own)
    }
    return nil
  }

  private mutating func apply(_ rule: Rule, to value: JsonValue, _ evaluated: inout Evaluated)
    throws(LimitReached) -> Mismatch?
  {
    switch rule {
    case .assertion(let assertion):
      return try assertion.check(value, &budget)
    case .items(let prefix, let rest):
      return try checkItems(value.items, prefix: prefix, rest: rest, &evaluated)
    case .contains(let id, let minimum, let maximum):
      guard case .array(let items) = value else { return nil }
      return try checkContains(items, id, minimum: minimum, maximum: maximum, &evaluated)
    case .members(let schemas):
      return try checkMembers(value.members, schemas, &evaluated)
    case .propertyNames(let id):
      return try checkNames(value.members, id)
    case .reference(let id):
      return try apply(id, to: value, &evaluated)
    case .dynamicReference(let anchor, let fallback):
      try budget.spend(scope.count)
      let targets = graph.dynamicAnchors[anchor] ?? [:]
      let outermost = scope.lazy.compactMap { targets[$0] }.first
      return try apply(outermost ?? fallback, to: value, &evaluated)
    case .anyOf(let ids):
      return try checkBranches(ids, value, areExclusive: false, &evaluated)
    case .oneOf(let ids):
      return try checkBranches(ids, value, areExclusive: true, &evaluated)
    case .not(let id):
      return try apply(id, to: value) == nil ? Mismatch("must not match the schema in `not`") : nil
    case .condition(let test, let then, let otherwise):
      let holds = try apply(test, to: value, &evaluated) == nil
      guard let branch = holds ? then : otherwise else { return nil }
      return try apply(branch, to: value, &evaluated)
    case .dependentSchema(let name, let id):
      return try budget.find(name, in: value) ? apply(id, to: value, &evaluated) : nil
    case .unevaluated(let type, let id):
      return value.type == type ? try checkUnevaluated(value, id, &evaluated) : nil
    }
  }

  private mutating func checkBranches(
    _ ids: [SchemaID], _ value: JsonValue, areExclusive: Bool, _ evaluated: inout Evaluated
  ) throws(LimitReached) -> Mismatch? {
    var best: Mismatch?
    var hasMatch = false
    for id in ids {
      if let mismatch = try apply(id, to: value, &evaluated) {
        if !hasMatch { best = best?.merged(with: mismatch) ?? mismatch }
        continue
      }
      if areExclusive, hasMatch { return Mismatch("must match only one schema in `oneOf`") }
      hasMatch = true
      if !areExclusive, !graph.tracksEvaluation { break }
    }
    return hasMatch ? nil : best
  }

  private mutating func checkItems(
    _ items: [JsonValue], prefix: [SchemaID], rest: SchemaID?, _ evaluated: inout Evaluated
  ) throws(LimitReached) -> Mismatch? {
    for (index, item) in items.enumerated() {
      guard let id = index < prefix.count ? prefix[index] : rest else { break }
      if let mismatch = try apply(id, to: item, at: .item(index)) { return mismatch }
      if graph.tracksEvaluation { evaluated.insert(index) }
    }
    return nil
  }

  private mutating func checkContains(
    _ items: [JsonValue], _ id: SchemaID, minimum: Int64, maximum: Int64,
    _ evaluated: inout Evaluated
  ) throws(LimitReached) -> Mismatch? {
    var count: Int64 = 0
    for (index, item) in items.enumerated() where try apply(id, to: item, at: .item(index)) == nil {
      count += 1
      if graph.tracksEvaluation { evaluated.insert(index) }
    }
    if count >= minimum, count <= maximum { return nil }
    let bound = count < minimum ? "at least \(minimum)" : "at most \(maximum)"
    return Mismatch("must match `contains` with \(bound) of its items")
  }

  private mutating func checkMembers(
    _ members: [JsonMember], _ schemas: MemberSchemas, _ evaluated: inout Evaluated
  ) throws(LimitReached) -> Mismatch? {
    try budget.spend(bytes: members.count)
    // Scalars go first. The wrong branch of a tagged union then fails before it descends; otherwise a tree of such unions
    // would take exponential time.
    for isContainer in [false, true] {
      for (index, member) in members.enumerated() where member.value.isContainer == isContainer {
        for id in try select(from: schemas, for: member.name) {
          if let mismatch = try apply(id, to: member.value, at: .member(member.name)) {
            return mismatch
          }
          if graph.tracksEvaluation { evaluated.insert(index) }
        }
      }
    }
    return nil
  }

  private mutating func select(from schemas: MemberSchemas, for name: String)
    throws(LimitReached) -> [SchemaID]
  {
    try budget.spend(bytes: name.utf8.count)
    var ids = schemas.named[ExactText(name)].map { [$0] } ?? []
    for (pattern, id) in schemas.patterned where try budget.match(pattern, name) { ids.append(id) }
    if ids.isEmpty, let additional = schemas.additional { return [additional] }
    return ids
  }

  private mutating func checkNames(_ members: [JsonMember], _ id: SchemaID)
    throws(LimitReached) -> Mismatch?
  {
    for (name, _) in members {
      guard let mismatch = try apply(id, to: .string(name), at: .member(name)) else { continue }
      return Mismatch("has a name that \(mismatch.reason)").inside(.member(name))
    }
    return nil
  }

  private mutating func checkUnevaluated(
    _ value: JsonValue, _ id: SchemaID, _ evaluated: inout Evaluated
  ) throws(LimitReached) -> Mismatch? {
    for (index, item) in value.items.enumerated() where evaluated.insert(index).inserted {
      if let mismatch = try apply(id, to: item, at: .item(index)) { return mismatch }
    }
    for (index, member) in value.members.enumerated() where evaluated.insert(index).inserted {
      if let mismatch = try apply(id, to: member.value, at: .member(member.name)) {
        return mismatch
      }
    }
    return nil
  }
}
