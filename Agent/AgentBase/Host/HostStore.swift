package import BaseCrypto

/// The small rows that the core keeps over restarts: pins, roots and secrets. Their names begin with a slash. Any thread
/// may use it.
package protocol HostStore: AnyObject, Sendable {
  func secret(in row: String) throws(AgentError) -> Secret?
  /// `value` nil: deletes the row. The change is durable when this returns.
  func set(_ row: String, secret value: Secret?) throws(AgentError)
  /// The names of the rows that begin with `prefix`, without it and in order.
  func rows(under prefix: String) throws(AgentError) -> [String]
}

extension HostStore {
  package func text(in row: String) throws(AgentError) -> String? {
    guard let value = try secret(in: row) else { return nil }
    return unsafe value.withUnsafeBytes { unsafe String(decoding: $0, as: UTF8.self) }
  }

  /// `text` nil: deletes the row. An unchanged row is not written.
  package func set(_ row: String, to text: String?) throws(AgentError) {
    guard try self.text(in: row) != text else { return }
    try set(row, secret: text.map { Secret(Array($0.utf8)) })
  }
}
