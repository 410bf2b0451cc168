internal import AgentProcess
internal import Base

extension AgentSettings {
  /// Settings from the `POSTHOUSE_*` variables (docs/reference/variables.md). Without `POSTHOUSE_RELAY` the token API is
  /// asked for the relay's ports, as by `locate`. If it is down or silent, this returns within two seconds with a warning and
  /// without `relays`, and the agent asks again at its first call. Channels require verified members.
  ///
  /// An argument wins over a variable, and a variable over the credential. Without a variable for an address, a key or a
  /// credential, the agent uses the credential of `posthouse dev` if there is one.
  /// - Parameters:
  ///   - identity: the agent's name; nil: `POSTHOUSE_IDENTITY`, else the credential's.
  ///   - directory: the agent's state; nil: `POSTHOUSE_DATA_DIR`, else with a credential in memory.
  ///   - environment: the variables; nil: those of the process.
  /// - Throws: `bad_request`, which names the variable that is missing or invalid; the errors of `located` that a server's
  ///   answer proves.
  public static func fromEnvironment(
    identity: String? = nil, directory: String? = nil, environment: [String: String]? = nil
  ) async throws(AgentError) -> AgentSettings {
    try await fromEnvironment(
      identity: identity, directory: directory, environment: environment, log: nil, mayBeDown: true)
  }

  /// The same with a `log`, which also gets the warnings while the relay is located. Unless it `mayBeDown`, this waits as
  /// `located` does.
  package static func fromEnvironment(
    identity: String?, directory: String?, environment: [String: String]?,
    log: (@Sendable (AgentEvent) -> Void)?, mayBeDown: Bool = false
  ) async throws(AgentError) -> AgentSettings {
    let variables = AgentVariables(environment ?? ProcessFacts.variables)
    if variables.hasBlankCredential {
      throw .unusableCredential(
        "POSTHOUSE_CREDENTIAL or POSTHOUSE_CREDENTIAL_FILE is blank",
        remedy: "fill it in, or unset it")
    }
    let devFolder = variables.devFolder
    var settings = AgentSettings(
      relay: variables["RELAY"] ?? "", api: variables["URL"] ?? "", apiKey: variables["API_KEY"],
      identity: identity ?? variables["IDENTITY"] ?? "",
      directory: directory ?? variables["DATA_DIR"] ?? "",
      authority: variables["AUTHORITY"])
    settings.log = log
    settings.credential = try AgentCredential.read(
      line: variables["CREDENTIAL"],
      file: variables["CREDENTIAL_FILE"] ?? devFolder.map { $0 + "/credential" })
    if settings.credential == nil {
      if settings.identity.isEmpty { throw AgentVariables.invalid("IDENTITY", "the agent's name") }
      if settings.apis.isEmpty { settings.api = localApi }
    }
    try settings.readOptions(variables)
    if let devFolder {
      if settings.directory.isEmpty {
        settings.directory = "\(devFolder)/agents/\(Text.hex(Array(settings.identity.utf8)))"
      }
    } else {
      settings.skillSecret = variables["SKILL_SECRET"]
      settings.skillSecretFile = variables["SKILL_SECRET_FILE"]
    }
    if settings.credential == nil, settings.directory.isEmpty {
      throw settings.suggestingDev(AgentVariables.invalid("DATA_DIR", "the agent's directory"))
    }
    if settings.relays.isEmpty {
      let found = try await settings.located(mayBeDown: mayBeDown)
      settings.location = found.location
      settings.relays = found.relays
      settings.registry = found.registry
      if variables["REGISTRY"] == nil {
        settings.locatedRegistry = found.locatedRegistry
      } else {
        settings.replacesLocalRegistry = false
      }
    }
    settings.registry = variables["REGISTRY"] ?? settings.registry
    return settings
  }

  private mutating func readOptions(_ variables: AgentVariables) throws(AgentError) {
    guard let chosen = Registration(rawValue: variables["REGISTRATION"] ?? "open") else {
      throw AgentVariables.invalid("REGISTRATION", "open, tenant or private")
    }
    registration = chosen
    requiresVerified = true
    workerName = variables["WORKER_NAME"]
    nearest = try variables.flag("NEAREST")
    quic = try variables.flag("AGENT_QUIC") ?? true
    carrier = try variables.carrier()
    try addTrust(roots: variables["TRUSTED_ROOTS"], distrusted: variables["DISTRUSTED"])
    if let text = variables["CALL_REPLAY_WINDOW"] {
      guard let seconds = Double(text), abs(seconds) < 1e9 else {
        throw AgentVariables.invalid("CALL_REPLAY_WINDOW", "a number of seconds")
      }
      replayWindow = .seconds(seconds)
    }
    if apiKey == nil, let file = variables["TOKEN_FILE"] {
      guard let tenant = variables["TENANT"] ?? credential?.certificate.tenant else {
        throw AgentVariables.invalid("TENANT", "the tenant that trusts the token's issuer")
      }
      issuerToken = IssuerToken(tenant: tenant, file: file)
    }
  }
}

extension AgentVariables {
  /// The folder of `posthouse dev`, if it has this user's credential and no variable leads to another relay.
  var devFolder: String? {
    let others = [
      "URL", "RELAY", "REGISTRY", "API_KEY", "TOKEN_FILE", "CREDENTIAL", "CREDENTIAL_FILE",
    ]
    let named = values["XDG_STATE_HOME"].flatMap { $0.hasPrefix("/") ? $0 : nil }
    guard others.allSatisfy({ self[$0] == nil }),
      let state = named ?? values["HOME"].map({ $0 + "/.local/state" })
    else { return nil }
    let folder = state + "/posthouse/dev"
    return ProcessUser.owns(folder + "/credential") ? folder : nil
  }
}
