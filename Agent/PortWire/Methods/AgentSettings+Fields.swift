package import AgentBase
package import AgentSetup
internal import CallCrypto
internal import Credentials
internal import RelayAccess

extension AgentSettings {
  /// Reads the fields of the method `locate`.
  package init(locatingBy fields: CallFields, _ program: ProgramHooks) throws(AgentError) {
    try self.init(signingInBy: fields, program)
    api = try text("url", in: fields)
    directory = "."
  }

  /// Reads the fields of the method `agent`.
  package init(openingBy fields: CallFields, _ program: ProgramHooks) throws(AgentError) {
    try self.init(signingInBy: fields, program)
    try read(fields)
    let locatesLater = try fields.optionalFlag("locate") ?? false
    if locatesLater { replacesLocalRegistry = true }
    if let registry = fields.text("registry"), !(locatesLater && registry.isEmpty) {
      replacesLocalRegistry = false
      self.registry = registry
      locatedRegistry = fields.flag("registry_is_located") == true ? registry : nil
    }
  }

  /// Whether the method `agent` locates the relay before it answers.
  package func awaitsRelay(by fields: CallFields) -> Bool {
    relays.isEmpty && fields.flag("locate") != true
  }

  /// Reads the fields that the methods `locate` and `agent` share.
  private init(signingInBy fields: CallFields, _ program: ProgramHooks) throws(AgentError) {
    self.init(
      relays: [], apis: [], apiKey: fields.text("api_key"), identity: fields.text("identity") ?? "",
      directory: "", authority: fields.text("authority"))
    credential = try AgentCredential.read(fields)
    issuerToken = try program.issuerToken(fields, tenant: credential?.certificate.tenant)
    log = program.log(of: identity.isEmpty ? credential?.terms.agent ?? "" : identity, fields)
    guard let text = try fields.optional("carrier") else { return }
    guard let choice = CarrierChoice(rawValue: text) else {
      throw AgentError(.runtime, "bad_request", "carrier is auto, http2 or websocket")
    }
    carrier = choice
  }

  /// Returns a field that only an agent with a credential may leave out.
  private func text(_ name: String, in fields: CallFields) throws(AgentError) -> String {
    if credential == nil { return try fields.required(name) }
    return try fields.optional(name) ?? ""
  }

  /// Reads the other fields of the method `agent`.
  private mutating func read(_ fields: CallFields) throws(AgentError) {
    relay = try fields.optional("relay") ?? ""
    api = try text("api", in: fields)
    identity = try text("identity", in: fields)
    directory = try text("directory", in: fields)
    contact = fields.text("contact")
    skillSecret = try fields.optional("skill_secret")
    skillSecretFile = try fields.optional("skill_secret_file")
    if let text = try fields.optional("skill_secret_origin") {
      guard let origin = SkillSecretOrigin(rawValue: text) else {
        throw AgentError(
          .runtime, "bad_request", "skill_secret_origin is configured, stored or generated")
      }
      skillSecretOrigin = origin
    }
    tellsReading = fields.flag("tells_reading") ?? true
    nearest = fields.flag("nearest")
    quic = fields.flag("quic") ?? true
    requiresVerified = try fields.optionalFlag("requires_verified") ?? false
    try addTrust(roots: fields.optional("trusted_roots"), distrusted: fields.optional("distrusted"))
    if let seconds = try fields.optionalNumber("replay_window") {
      replayWindow = .seconds(max(-1, min(seconds, 1e9)))
    }
    if let seconds = fields.number("key_update_seconds") {
      keyUpdateInterval = seconds == 0 ? nil : .seconds(max(-1, min(seconds, 1e9)))
    }
    if let text = fields.text("registration") {
      guard let chosen = Registration(rawValue: text) else {
        throw AgentError(.runtime, "bad_request", "registration is open, tenant or private")
      }
      registration = chosen
    }
  }
}

extension AgentCredential {
  static func read(_ fields: CallFields) throws(AgentError) -> AgentCredential? {
    var credential = try read(
      line: fields.optional("credential"), file: fields.optional("credential_file"))
    if let file = try fields.optional("watched_file"), !file.isEmpty { credential?.file = file }
    return credential
  }
}
