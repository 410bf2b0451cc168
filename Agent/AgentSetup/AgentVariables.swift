package import AgentBase
internal import AgentProcess
package import RelayAccess

/// An agent's variables, by their names without the prefix. A blank one is unset.
package struct AgentVariables {
  package let values: [String: String]
  /// A secret that failed to load must not switch verification off.
  package let hasBlankCredential: Bool

  package init(_ environment: [String: String]) {
    var values = environment.mapValues({ $0.trimmed }).filter { !$0.value.isEmpty }
    var older = ["API_KEY": "API_KEY", "IDENTITY": "IDENTITY", "DATA_DIR": "DATA_DIR"]
    // The older addresses belong together: beside POSTHOUSE_URL they may be those of another relay.
    if values["POSTHOUSE_URL"] == nil {
      older["URL"] = "API_URL"
      older["RELAY"] = "RELAY"
      older["REGISTRY"] = "REGISTRY"
    }
    for (name, olderName) in older where values["POSTHOUSE_" + name] == nil {
      values["POSTHOUSE_" + name] = values["SKYTALE_" + olderName]
    }
    self.values = values
    let credentials = ["POSTHOUSE_CREDENTIAL", "POSTHOUSE_CREDENTIAL_FILE"].compactMap {
      environment[$0]
    }
    hasBlankCredential = !credentials.isEmpty && credentials.allSatisfy({ $0.trimmed.isEmpty })
  }

  /// Reads a single variable of the process.
  init(only name: String) {
    let full: String = "POSTHOUSE_" + name
    self.init(ProcessFacts.variable(full).map { [full: $0] } ?? [:])
  }

  package subscript(name: String) -> String? { values["POSTHOUSE_" + name] }

  package func flag(_ name: String) throws(AgentError) -> Bool? {
    switch self[name]?.lowercased() {
    case nil: nil
    case "true", "1": true
    case "false", "0": false
    default: throw Self.invalid(name, "true or false")
    }
  }

  package func carrier() throws(AgentError) -> CarrierChoice? {
    guard let text = self["CARRIER"] else { return nil }
    guard let choice = CarrierChoice(rawValue: text.lowercased()) else {
      throw Self.invalid("CARRIER", "auto, http2 or websocket")
    }
    return choice
  }

  package static func invalid(_ name: String, _ expected: String) -> AgentError {
    AgentError(.runtime, "bad_request", "POSTHOUSE_\(name) must be \(expected)")
  }
}
