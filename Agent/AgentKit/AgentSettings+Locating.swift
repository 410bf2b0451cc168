internal import Base
internal import FoundationEssentials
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

  /// Returns these settings with the `relays` and the `registry` that the token API names.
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
    let link = try RelayLink(settings)
    defer { link.close() }
    do throws(AgentError) {
      settings.location = try await link.loop.ask { [cluster = link.cluster] done in
        mayBeDown ? cluster.locateIfUp(done) : cluster.locate { done($0.map { $0 }) }
      }
    } catch {
      throw settings.suggestingDev(error)
    }
    guard let found = settings.location else { return settings }
    settings.relays = found.relays
    settings.registry =
      found.registries.isEmpty ? Self.noRegistry : found.registries.joined(separator: ",")
    settings.locatedRegistry = settings.registry
    return settings
  }

  var locatesRegistry: Bool {
    registry == Self.localRegistry && replacesLocalRegistry ?? relays.isEmpty
  }

  var pinnedCAs: PinnedCAs? {
    if let authority { return .file(authority) }
    return credential?.terms.authorityPem.map { .pem($0) }
  }

  /// The part of cleaned settings that leads the core to the relay.
  func forAccess(on loop: any HostLoop) throws(AgentError) -> AccessSettings {
    var access = AccessSettings(identity: identity, apis: apis)
    access.relays = relays
    access.location = location
    if let apiKey { access.signIn = .apiKey(apiKey) }
    if let issuerToken { access.signIn = .exchange(issuerToken.source(on: loop)) }
    access.ca = pinnedCAs
    access.nearest = nearest
    access.usesQuic = quic
    access.carrier =
      if let carrier { carrier } else {
        try AgentVariables(ProcessInfo.processInfo.environment).carrier() ?? .auto
      }
    access.advice = devAdvice.map { "; " + $0 } ?? ""
    access.log = logOrStandardError
    return access
  }

  /// Set for an agent without any settings, or with the credential of `posthouse dev`.
  private var devAdvice: String? {
    let isBare = api == Self.localApi && apiKey == nil && issuerToken == nil && credential == nil
    let isDev = credential?.certificate.tenant == "dev" && credential?.terms.agent == "*"
    return isBare || isDev ? "for development, run `posthouse dev`" : nil
  }

  func suggestingDev(_ error: AgentError) -> AgentError {
    guard let devAdvice, !error.remedy.hasSuffix(devAdvice) else { return error }
    var advised = error
    advised.remedy += (error.remedy.isEmpty ? "" : "; ") + devAdvice
    return advised
  }
}
