internal import AgentKit
internal import AgentProcess
internal import Control
internal import Credentials
internal import Settings

/// The agent that a command acts as. The operator's socket, token and contexts play no part.
struct AgentSource: Sendable {
  static let options = [
    CommandOption(
      "--credential-file", value: "FILE",
      "Default: POSTHOUSE_CREDENTIAL, POSTHOUSE_CREDENTIAL_FILE, or that of `posthouse dev`."),
    CommandOption(
      "--identity", value: "NAME",
      "The agent's name. Default: POSTHOUSE_IDENTITY, the credential's name, or shell."),
  ]

  /// The name must be the same in every run, as idempotency keys belong to a name.
  private static let defaultName = "shell"

  private var environment: [String: String]

  init(environment: [String: String], option: (String) -> String?) {
    self.environment = environment
    if let file = option("--credential-file") {
      self.environment["POSTHOUSE_CREDENTIAL"] = nil
      self.environment["POSTHOUSE_CREDENTIAL_FILE"] = file
    }
    if let name = option("--identity") { self.environment["POSTHOUSE_IDENTITY"] = name }
  }

  /// Reads the credential, and asks the token API for the relay's ports.
  func settings(log: @escaping @Sendable (AgentEvent) -> Void) async throws(AgentError)
    -> AgentSettings
  {
    var variables = environment
    var name = Self.defaultName
    let hasDirectory = value("DATA_DIR") != nil
    if let credential = try AgentCredential.read(
      line: value("CREDENTIAL"), file: value("CREDENTIAL_FILE"))
    {
      // A pipe can be read only once, and a regular file is watched.
      variables["POSTHOUSE_CREDENTIAL_FILE"] = credential.file
      variables["POSTHOUSE_CREDENTIAL"] = credential.file == nil ? credential.text : nil
      name = credential.terms.agent.replacing("*", with: name)
    } else {
      try requireOtherSource(hasDirectory: hasDirectory)
    }
    var settings = try await AgentSettings.fromEnvironment(
      identity: value("IDENTITY") == nil ? name : nil, directory: nil, environment: variables,
      log: log)
    // Under `posthouse dev` an agent gets a directory, which only one process at a time could use.
    if !hasDirectory { settings.directory = "" }
    return settings
  }

  private func requireOtherSource(hasDirectory: Bool) throws(AgentError) {
    let others = ["URL", "API_URL", "RELAY", "REGISTRY", "API_KEY", "TOKEN_FILE"]
    if let other = others.lazy.compactMap(variable).first {
      if hasDirectory { return }
      throw AgentError(
        .auth, "bad_credential", "\(other) is set, but there is no credential",
        remedy:
          "Pass --credential-file, or set POSTHOUSE_DATA_DIR beside an API key. For `posthouse dev`, unset \(other)."
      )
    }
    if let dev = DevDirectory(environment), ProcessUser.owns(dev.credential) { return }
    throw AgentError(
      .auth, "bad_credential", "there is no agent's credential",
      remedy: "Set POSTHOUSE_CREDENTIAL, pass --credential-file, or run `posthouse dev`.")
  }

  /// The full name of an agent's variable that is not blank, in its present or its older spelling.
  private func variable(_ name: String) -> String? {
    ["POSTHOUSE_" + name, "SKYTALE_" + name].first {
      environment[$0]?.allSatisfy(\.isWhitespace) == false
    }
  }

  private func value(_ name: String) -> String? { variable(name).flatMap { environment[$0] } }
}
