internal import Base
internal import Loop
internal import Settings

/// The files that protect the A2A port or the MCP port. An empty path: there is no such file.
struct PortSettings: Sendable {
  /// `bridge` or `mcp`.
  let table: String
  let certificate: String
  let key: String
  let tokens: String

  /// `path` expands `~`.
  init(_ table: String, _ s: Settings, path: (String) -> String) throws(Fault) {
    self.table = table
    certificate = path(s.text("\(table).tls_cert"))
    key = path(s.text("\(table).tls_key"))
    tokens = path(s.text("\(table).tokens_file"))
    if certificate.isEmpty != key.isEmpty {
      throw Fault(.badSetting, "\(table).tls_cert and \(table).tls_key: TLS requires both")
    }
  }

  /// Returns what the port lacks for its address; nil: nothing, or it is not served.
  func warning(at place: Endpoint?) -> String? {
    guard let place, !place.isLocal else { return nil }
    if tokens.isEmpty {
      let right = table == "mcp" ? "acts for this agent" : "sees the tasks of all its callers"
      return "\(place): whoever reaches it \(right); set \(table).tokens_file"
    }
    return certificate.isEmpty
      ? "\(place): tokens cross the network unencrypted; set \(table).tls_cert" : nil
  }
}
