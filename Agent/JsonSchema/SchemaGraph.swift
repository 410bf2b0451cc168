internal import Base
internal import Patterns

/// An index into `SchemaGraph.subschemas`. The root is 0.
typealias SchemaID = Int

/// A schema's subschemas, with all references resolved.
struct SchemaGraph {
  var subschemas: [Subschema] = []
  /// For each `$dynamicAnchor`, the subschema that has it in each resource.
  var dynamicAnchors: [String: [SchemaID: SchemaID]] = [:]
  /// The schema has `unevaluatedItems` or `unevaluatedProperties`, so a check must note what it has evaluated.
  var tracksEvaluation = false

  /// Returns a subschema that would apply itself to the same value forever (Kahn's algorithm).
  func findEndlessLoop() -> SchemaID? {
    let edges = subschemas.map { $0.rules.flatMap { $0.appliedInPlace } }
    var incoming = [Int](repeating: 0, count: edges.count)
    for target in edges.joined() { incoming[target] += 1 }
    var free = edges.indices.filter { incoming[$0] == 0 }
    while let next = free.popLast() {
      for target in edges[next] {
        incoming[target] -= 1
        if incoming[target] == 0 { free.append(target) }
      }
    }
    return incoming.firstIndex { $0 > 0 }
  }
}

struct Subschema {
  /// The nearest subschema with an `$id`, or the root.
  var resource: SchemaID
  /// They are applied in this order. The `unevaluated` rules come last.
  var rules: [Rule] = []
}

/// One keyword, or several that act together.
enum Rule {
  case assertion(Assertion)
  case items(prefix: [SchemaID], rest: SchemaID?)
  case contains(SchemaID, minimum: Int64, maximum: Int64)
  case members(MemberSchemas)
  case propertyNames(SchemaID)
  case reference(SchemaID)
  case dynamicReference(anchor: String, fallback: SchemaID)
  case anyOf([SchemaID])
  case oneOf([SchemaID])
  case not(SchemaID)
  case condition(SchemaID, then: SchemaID?, else: SchemaID?)
  case dependentSchema(ExactText, SchemaID)
  case unevaluated(JsonType, SchemaID)

  /// The subschemas that are known to get the value itself, and not a part of it.
  fileprivate var appliedInPlace: [SchemaID] {
    switch self {
    case .reference(let id), .not(let id), .dependentSchema(_, let id): [id]
    case .anyOf(let ids), .oneOf(let ids): ids
    case .condition(let test, let then, let otherwise): [test, then, otherwise].compactMap { $0 }
    default: []
    }
  }
}

/// `properties`, `patternProperties` and `additionalProperties`.
struct MemberSchemas {
  var named: [ExactText: SchemaID] = [:]
  var patterned: [(pattern: Pattern, schema: SchemaID)] = []
  var additional: SchemaID?
}
