internal import AgentProcess
internal import Base
internal import MLSCrypto

extension AgentSettings {
  /// Settings from one address, that of the token API: the relay is asked for its other ports. Several addresses of one cluster
  /// have commas between them. Channels require verified members.
  /// - Throws: `unreachable` when no token API answers, `unauthorized`.
  public static func locate(
    _ url: String, apiKey: String? = nil, issuerToken: IssuerToken? = nil, identity: String,
    directory: String, authority: String? = nil
  ) async throws(AgentError) -> AgentSettings {
    var settings = AgentSettings(
      relay: "", api: url, apiKey: apiKey, identity: identity, directory: directory,
      authority: authority)
    settings.issuerToken = issuerToken
    settings.requiresVerified = true
    return try await settings.located()
  }

  /// Returns these settings with the `relays` and the `registry` that the token API names. If none answers and the
  /// directory may have the addresses of other nodes, the agent locates the relay later.
  /// - Throws: `unreachable` when no token API answers, `unauthorized`, `bad_credential`, `credential_expired`.
  public func located() async throws(AgentError) -> AgentSettings {
    try await located(mayBeDown: false)
  }

  /// `mayBeDown`: without an answer, `relays` stay empty and the agent locates them later.
  func located(mayBeDown: Bool) async throws(AgentError) -> AgentSettings {
    CryptoLibrary.prepare()
    var settings = try cleaned()
    settings.relays = []
    settings.location = nil
    let mayBeDown: Bool = mayBeDown || settings.mayRememberNodes
    let link = try RelayLink(settings)
    defer { link.close() }
    do throws(AgentError) {
      let found = try await link.loop.ask { [cluster = link.cluster] done in
        mayBeDown ? cluster.locateIfUp(done) : cluster.locate { done($0.map { $0 }) }
      }
      if let found { settings.adopt(found) }
    } catch {
      throw settings.suggestingDev(error)
    }
    return settings
  }

  /// Only the agent can tell, as the directory's key may not be set yet.
  private var mayRememberNodes: Bool {
    nearest != false && apis.contains { $0.lowercased().hasPrefix("https:") }
      && !directory.isEmpty && ProcessFacts.fileExists(directory + "/agent.db")
  }
}
