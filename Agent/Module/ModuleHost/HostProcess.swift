internal import Base
package import Json

/// The facts of the host's process, from its last `PROCESS` record.
package struct HostProcess {
  /// SAFETY: one thread at a time enters the module.
  package nonisolated(unsafe) static var current = HostProcess(.null)

  package let hostName: String
  package let id: Int64
  package let home: String
  package private(set) var variables: [String: String] = [:]
  /// Data of this size or more goes to the host's cryptography.
  package let bulkBytes: Int
  package let sharesClaims: Bool
  package let pauseRemedy: String

  package init(_ facts: JsonValue) {
    hostName = facts["host"]?.text ?? ""
    id = facts["pid"]?.whole ?? 0
    home = facts["home"]?.text ?? ""
    bulkBytes = Int(clamping: facts["bulk_bytes"]?.whole ?? .max)
    sharesClaims = facts["shares_claims"] == .bool(true)
    pauseRemedy = facts["pause_remedy"]?.text ?? ""
    guard case .object(let members) = facts["variables"] else { return }
    for (name, value) in members { variables[name] = value.text }
  }
}
