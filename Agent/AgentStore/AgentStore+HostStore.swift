package import AgentBase
internal import Base
package import BaseCrypto

/// The core's rows lie outside any channel, where older versions ignore them.
extension AgentStore: HostStore {
  package func secret(in row: String) throws(AgentError) -> Secret? {
    try withStore { () throws(Fault) in try value(.pending, row) }
  }

  package func set(_ row: String, secret value: Secret?) throws(AgentError) {
    let change: Change = value.map { .put(.pending, row, $0) } ?? .delete(.pending, row)
    try withStore { () throws(Fault) in try write([change]) }
  }

  package func rows(under prefix: String) throws(AgentError) -> [String] {
    let rows = try withStore { () throws(Fault) in try names(.pending, prefix: prefix) }
    return rows.map { String($0.dropFirst(prefix.count)) }
  }
}
