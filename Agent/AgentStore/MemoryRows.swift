internal import BaseCrypto

/// The rows of a store without a directory. They need no sealing, as the key would lie in the same memory.
struct MemoryRows {
  /// The key is the table's number and then the name in UTF-8, so that names compare as in SQLite.
  private var values: [[UInt8]: Secret] = [:]

  private static func key(_ table: AgentStore.Table, _ name: String) -> [UInt8] {
    [UInt8(table.rawValue)] + Array(name.utf8)
  }

  func value(_ table: AgentStore.Table, _ name: String) -> Secret? { values[Self.key(table, name)] }

  func names(_ table: AgentStore.Table, prefix: String) -> [String] {
    let start: [UInt8] = Self.key(table, prefix)
    let found: [[UInt8]] = values.keys.filter { $0.starts(with: start) }
    return found.sorted { $0.lexicographicallyPrecedes($1) }.map {
      String(decoding: $0.dropFirst(), as: UTF8.self)
    }
  }

  mutating func write(_ changes: [AgentStore.Change]) {
    for change in changes { values[Self.key(change.table, change.name)] = change.value }
  }
}
