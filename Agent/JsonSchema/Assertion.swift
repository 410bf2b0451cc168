internal import Base
internal import Json
internal import Patterns

/// A check has reached a limit. It is thrown, so that `not` or `anyOf` cannot turn it into a pass.
struct LimitReached: Error {}

/// The steps that a check has left.
struct Budget {
  var steps: Int

  mutating func spend(_ count: Int = 1, bytes: Int = 0) throws(LimitReached) {
    steps -= count + bytes / SchemaLimits.bytesPerStep
    if steps < 0 { throw LimitReached() }
  }

  mutating func match(_ pattern: Pattern, _ text: String) throws(LimitReached) -> Bool {
    guard let isMatch = pattern.matches(text, steps: &steps) else { throw LimitReached() }
    return isMatch
  }

  mutating func find(_ name: ExactText, in value: JsonValue) throws(LimitReached) -> Bool {
    let members = value.members
    let index = members.firstIndex { ExactText($0.name) == name }
    try spend(bytes: (index ?? members.count) * 2 + name.text.utf8.count)
    return index != nil
  }

  mutating func canonicalBytes(of value: JsonValue) throws(LimitReached) -> [UInt8] {
    let bytes = value.canonicalBytes
    try spend(bytes.count)
    return bytes
  }
}

/// A keyword without subschemas. Each ignores values of the types that it is not for.
indirect enum Assertion {
  /// The schema `false`.
  case never
  case type([JsonType])
  /// `enum` or `const`: the canonical bytes of the values, and the first values as a message quotes them.
  case choice(Set<[UInt8]>, quoted: [String])
  case bound(NumberBound)
  case multiple(of: DecimalNumber, reason: String)
  /// The number of characters, items or members.
  case size(JsonType, ClosedRange<Int64>, reason: String)
  case pattern(Pattern, reason: String)
  case uniqueItems
  case required([ExactText], with: ExactText?, reason: String)

  func check(_ value: JsonValue, _ budget: inout Budget) throws(LimitReached) -> Mismatch? {
    if case .digits(let text) = value { try budget.spend(bytes: text.utf8.count) }
    switch self {
    case .never:
      return Mismatch("is not allowed")
    case .type(let types):
      let found = value.type
      let fits = types.contains(found) || found == .integer && types.contains(.number)
      return fits ? nil : Mismatch(.type(types, found: found))
    case .choice(let values, let quoted):
      return values.contains(try budget.canonicalBytes(of: value)) ? nil : Mismatch(.choice(quoted))
    case .bound(let bound):
      return bound.admits(value) ? nil : Mismatch(bound.reason)
    case .multiple(let divisor, let reason):
      return DecimalNumber(value)?.isMultiple(of: divisor) == false ? Mismatch(reason) : nil
    case .size(let type, let range, let reason):
      guard value.type == type else { return nil }
      try budget.spend(0, bytes: value.text?.utf8.count ?? 0)
      let size = value.text?.unicodeScalars.count ?? max(value.items.count, value.members.count)
      return range.contains(Int64(size)) ? nil : Mismatch(reason)
    case .pattern(let pattern, let reason):
      guard let text = value.text else { return nil }
      return try budget.match(pattern, text) ? nil : Mismatch(reason)
    case .uniqueItems:
      var seen: Set<[UInt8]> = []
      for (index, item) in value.items.enumerated()
      where !seen.insert(try budget.canonicalBytes(of: item)).inserted {
        return Mismatch("must not repeat an earlier item").inside(.item(index))
      }
      return nil
    case .required(let names, let trigger, let reason):
      guard value.type == .object else { return nil }
      if let trigger, try !budget.find(trigger, in: value) { return nil }
      for name in names where try !budget.find(name, in: value) {
        return Mismatch(.missing(reason)).inside(.member(name.text))
      }
      return nil
    }
  }
}
