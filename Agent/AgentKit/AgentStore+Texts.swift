internal import AgentStore
internal import Base
internal import BaseCrypto
internal import MLSCrypto

/// Small rows outside any channel. Their names begin with a slash, and older versions ignore them.
extension AgentStore {
  func text(in row: String) throws(AgentError) -> String? {
    let stored = try withStore { () throws(Fault) in try value(.pending, row) }
    return stored.map { String(decoding: $0.readable(0..<$0.count), as: UTF8.self) }
  }

  /// The names of the rows that begin with `prefix`, without it.
  func rows(under prefix: String) throws(AgentError) -> [String] {
    let rows = try withStore { () throws(Fault) in try names(.pending, prefix: prefix) }
    return rows.map { String($0.dropFirst(prefix.count)) }
  }

  /// `text` nil: deletes the row. An unchanged row is not written.
  func set(_ row: String, to text: String?) throws(AgentError) {
    guard try self.text(in: row) != text else { return }
    let change: Change =
      text.map { .put(.pending, row, Secret(Array($0.utf8))) } ?? .delete(.pending, row)
    try withStore { () throws(Fault) in try write([change]) }
  }
}
