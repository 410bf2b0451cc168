/// A failed rule. Most are discarded by `anyOf` or `if`, so the words are put together only for the one that is reported.
struct Mismatch {
  enum Cause {
    case type([JsonType], found: JsonType)
    case choice([String])
    case missing(String)
    case other(String)
  }

  private var cause: Cause
  /// From the part that has failed outwards.
  private var steps: [PathStep] = []

  init(_ cause: Cause) { self.cause = cause }
  init(_ reason: String) { cause = .other(reason) }

  /// Returns the mismatch as the enclosing array or object sees it.
  consuming func inside(_ step: PathStep) -> Mismatch {
    steps.append(step)
    return self
  }

  var violation: SchemaViolation { SchemaViolation(at: steps.reversed(), reason: reason) }

  var reason: String {
    switch cause {
    case .type(let types, let found):
      let isFraction = found == .number && types.contains(.integer)
      return "must be \(types.map { $0.phrase }.joined(separator: " or ")), "
        + "not \(isFraction ? "a fraction" : found.phrase)"
    case .choice(let values):
      if values.count < 2 { return values.first.map { "must be \($0)" } ?? "is not allowed" }
      return "must be one of " + values.prefix(SchemaLimits.quotedChoices).joined(separator: ", ")
        + (values.count > SchemaLimits.quotedChoices ? ", ..." : "")
    case .missing(let reason), .other(let reason): return reason
    }
  }

  /// How likely it is that the sender has meant the branch that failed in this way. A wrong type, or a wrong tag of a
  /// tagged union, points to another branch.
  private var relevance: Int {
    switch cause {
    case .type where steps.isEmpty: 0
    case .choice where steps.count <= 1: 1
    case .missing: 2 * steps.count + 1
    default: 2 * steps.count + 2
    }
  }

  /// Returns the more helpful of the mismatches of two branches, or one that names what either would accept.
  func merged(with other: Mismatch) -> Mismatch {
    guard relevance == other.relevance else { return relevance > other.relevance ? self : other }
    guard steps == other.steps else { return self }
    var merged = self
    switch (cause, other.cause) {
    case (.type(let first, let found), .type(let second, _)):
      merged.cause = .type(first + second.filter { !first.contains($0) }, found: found)
    case (.choice(let first), .choice(let second)) where first.count <= SchemaLimits.quotedChoices:
      merged.cause = .choice(first + second.filter { !first.contains($0) })
    default: break
    }
    return merged
  }
}
