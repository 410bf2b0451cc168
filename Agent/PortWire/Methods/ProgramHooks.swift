internal import AgentBase
package import AgentSetup
package import Json

/// The ways in which an agent reaches its program: the methods `events` and `token_requests`.
package struct ProgramHooks: Sendable {
  /// The lines of the log that wait for the program. The oldest go first when it takes none.
  package static let waitingLines: Int = 256

  private let readsLog: @Sendable () -> Bool
  private let addLine: @Sendable (JsonValue) -> Void
  private let makeIssuerToken: @Sendable (String, JsonValue) -> IssuerToken

  /// `readsLog`: whether the program has ever asked for lines. `issuerToken` makes a token that asks the program's source.
  package init(
    readsLog: @escaping @Sendable () -> Bool, log: @escaping @Sendable (JsonValue) -> Void,
    issuerToken: @escaping @Sendable (_ tenant: String, _ source: JsonValue) -> IssuerToken
  ) {
    self.readsLog = readsLog
    addLine = log
    makeIssuerToken = issuerToken
  }

  func log(of agent: String, _ fields: CallFields) -> @Sendable (AgentEvent) -> Void {
    let usesStderr: Bool? = fields.flag("warns_on_stderr")
    return { event in
      if usesStderr ?? !readsLog() { event.warnOnStandardError(agent: agent) }
      addLine(
        .fields([
          "level": .string(event.level.rawValue), "agent": .string(agent),
          "text": .string(event.text),
        ]))
    }
  }

  /// nil: the fields name no token. `known`: the credential's tenant.
  func issuerToken(_ fields: CallFields, tenant known: String?) throws(AgentError) -> IssuerToken? {
    func tenant() throws(AgentError) -> String {
      guard let tenant = fields.text("tenant") ?? known else { throw .lacks("tenant") }
      return tenant
    }
    if let file = try fields.optional("token_file") {
      return IssuerToken(tenant: try tenant(), file: file)
    }
    guard let source = fields.number("token_source") else { return nil }
    return makeIssuerToken(
      try tenant(), Int64(exactly: source).map { .integer($0) } ?? .number(source))
  }
}
