internal import AgentKit

extension AgentSettings {
  /// Reads the fields that the methods `locate` and `agent` share.
  init(signingInBy fields: CallFields, _ tokens: TokenRequests) throws(AgentError) {
    self.init(
      relays: [], apis: [], apiKey: fields.text("api_key"), identity: fields.text("identity") ?? "",
      directory: "", authority: fields.text("authority"))
    credential = try AgentCredential.read(fields)
    issuerToken = try tokens.issuerToken(fields, tenant: credential?.certificate.tenant)
    guard let text = try fields.optional("carrier") else { return }
    guard let choice = CarrierChoice(rawValue: text) else {
      throw AgentError(.runtime, "bad_request", "carrier is auto, http2 or websocket")
    }
    carrier = choice
  }

  /// Returns a field that only an agent with a credential may leave out.
  func text(_ name: String, in fields: CallFields) throws(AgentError) -> String {
    if credential == nil { return try fields.required(name) }
    return try fields.optional(name) ?? ""
  }

  /// Reads the other fields of the method `agent`.
  mutating func read(_ fields: CallFields) throws(AgentError) {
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
    try read(line: fields.optional("credential"), file: fields.optional("credential_file"))
  }
}

extension Answer {
  /// The public facts of a credential, and its line as the data.
  init(_ credential: AgentCredential) {
    let certificate = credential.certificate
    let terms = credential.terms
    self.init(
      [
        "tenant": .string(certificate.tenant), "agent": .string(terms.agent),
        "identity": .string(certificate.agent.name ?? ""),
        "skills": .array(terms.skills.map { .string($0) }),
        "fingerprint": .string(certificate.fingerprint),
        "root_fingerprint": .string(certificate.rootFingerprint),
        "generation": .number(Double(certificate.generation)),
        "expires": .number(Double(certificate.expiresUnix)), "url": .string(terms.url ?? ""),
        "signs_in": .bool(terms.apiKey != nil || terms.tokenFile != nil),
      ], data: Array(credential.text.utf8))
  }
}
