import AgentBase
import BaseCrypto

/// The rows of one simulated agent. SAFETY: a simulation has one thread.
final class MemoryStore: HostStore, @unchecked Sendable {
  private var values: [String: Secret] = [:]

  func secret(in row: String) -> Secret? { values[row] }

  func set(_ row: String, secret value: Secret?) { values[row] = value }

  func rows(under prefix: String) -> [String] {
    values.keys.filter { $0.hasPrefix(prefix) }.map { String($0.dropFirst(prefix.count)) }.sorted()
  }
}
