/// Values by `NamePattern`. A lookup costs one probe for each length of prefix in the table, however many patterns there are.
struct PatternTable<Value: Sendable>: Sendable {
  private var exact: [[UInt8]: Value] = [:]
  private var open: [[UInt8]: Value] = [:]
  /// The distinct lengths of the keys of `open`, the longest first.
  private var lengths: [Int] = []

  /// Returns false if the table had the pattern already.
  mutating func insert(_ value: Value, for pattern: NamePattern) -> Bool {
    guard pattern.isOpen else { return exact.updateValue(value, forKey: pattern.prefix) == nil }
    if !lengths.contains(pattern.prefix.count) {
      lengths.append(pattern.prefix.count)
      lengths.sort(by: >)
    }
    return open.updateValue(value, forKey: pattern.prefix) == nil
  }

  /// Returns the values of the patterns that match, the narrowest pattern's first.
  func matches(_ name: String) -> [Value] {
    if exact.isEmpty, open.isEmpty { return [] }
    let bytes = [UInt8](name.utf8)
    var found: [Value] = exact[bytes].map { [$0] } ?? []
    for length in lengths where length <= bytes.count {
      if let value = open[Array(bytes.prefix(length))] { found.append(value) }
    }
    return found
  }
}

/// Values by `AgentPattern`.
struct AgentTable<Value: Sendable>: Sendable {
  private var byTenant: [String: PatternTable<Value>] = [:]
  private var lastOfTenant: [String: Value] = [:]

  /// Returns false if the table had the pattern already.
  mutating func insert(_ value: Value, for pattern: AgentPattern) -> Bool {
    lastOfTenant[pattern.tenant] = value
    return byTenant[pattern.tenant, default: PatternTable()].insert(value, for: pattern.name)
  }

  /// Returns the value of a pattern that the party could match under some name.
  func anyValue(for party: Party) -> Value? {
    lastOfTenant[party.tenant] ?? (party.isOfPeer ? nil : lastOfTenant[AgentPattern.anyTenant])
  }

  /// Returns the values of the patterns that match. Those that name the tenant come first, and the narrowest of them first.
  func matches(_ party: Party) -> [Value] {
    if byTenant.isEmpty { return [] }
    let named: [Value] = byTenant[party.tenant]?.matches(party.name) ?? []
    guard let general = byTenant[AgentPattern.anyTenant], !party.isOfPeer else { return named }
    return named + general.matches(party.name)
  }
}
