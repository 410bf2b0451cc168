internal import Base
internal import Loop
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
    CryptoLibrary.prepare()
    var settings = try cleaned()
    settings.relays = settings.apis
    let link = try RelayLink(settings)
    defer { link.close() }
    do throws(AgentError) {
      let found = try await link.api.ports(of: settings.apis)
      // An address that no node lists is a proxy's, which must carry gRPC too.
      settings.relays = zip(settings.apis, found).map { $1.relay ?? $0 }
      let registries = found.map(\.registry).filter { $0 != Self.noRegistry }
      settings.registry = registries.isEmpty ? Self.noRegistry : registries.joined(separator: ",")
      settings.locatedRegistry = settings.registry
    } catch {
      throw settings.suggestingDev(error)
    }
    return settings
  }

  /// Adds `posthouse dev` to the remedy for an agent without any settings, or with that command's credential.
  func suggestingDev(_ error: AgentError) -> AgentError {
    let isBare = api == Self.localApi && apiKey == nil && issuerToken == nil && credential == nil
    let isDev = credential?.certificate.tenant == "dev" && credential?.terms.agent == "*"
    guard isBare || isDev else { return error }
    var advised = error
    advised.remedy += (error.remedy.isEmpty ? "" : "; ") + "for development, run `posthouse dev`"
    return advised
  }

  /// Returns the relay and the registry that belong to an address of the token API.
  static func ports(of api: ServiceAddress, in list: RelayList) -> (
    relay: String?, registry: String
  ) {
    guard let edge = list.edge else { return ports(of: api, among: list.relays) }
    let same = (api.isSecure ? "https://" : "http://") + api.endpoint.description
    return (same, edge.registry ? same : noRegistry)
  }

  /// The host stays the one that the program named, whatever the list says: it gets the agent's credentials.
  static func ports(of api: ServiceAddress, among nodes: [RelayList.Node]) -> (
    relay: String?, registry: String
  ) {
    func port(_ listed: String?) -> UInt16? {
      if case .tcp(_, let port)? = listed.flatMap({ Endpoint($0) }) { port } else { nil }
    }
    func address(_ port: UInt16, isSecure: Bool) -> String {
      (isSecure ? "https://" : "http://") + Endpoint.tcp(host: api.host, port: port).description
    }
    let same = nodes.filter { port(api.isSecure ? $0.httpTls : $0.http) == api.port }
    let node =
      same.first { (api.isSecure ? $0.httpTls : $0.http) == api.endpoint.description } ?? same.first
    let relay = port(api.isSecure ? node?.grpcTls : node?.grpc).map {
      address($0, isSecure: api.isSecure)
    }
    // A node that lists its other ports has no registry. Of one that lists none yet, only the default is known.
    let known = node ?? nodes.first { $0.grpc != nil || $0.grpcTls != nil }
    let registry = known == nil ? 50_052 : port(known?.registry)
    return (relay, registry.map { address($0, isSecure: false) } ?? noRegistry)
  }
}
