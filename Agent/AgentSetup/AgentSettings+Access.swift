package import AgentBase
internal import Credentials
package import RelayAccess

extension AgentSettings {
  /// Takes the addresses that the token API has named.
  package mutating func adopt(_ found: RelayLocation) {
    location = found
    relays = found.relays
    registry =
      found.registries.isEmpty ? Self.noRegistry : found.registries.joined(separator: ",")
    locatedRegistry = registry
  }

  package var locatesRegistry: Bool {
    registry == Self.localRegistry && replacesLocalRegistry ?? relays.isEmpty
  }

  package var pinnedCAs: PinnedCAs? {
    if let authority { return .file(authority) }
    return credential?.terms.authorityPem.map { .pem($0) }
  }

  /// The part of cleaned settings that leads the core to the relay.
  package func forAccess(on loop: any HostLoop) throws(AgentError) -> AccessSettings {
    var access = AccessSettings(identity: identity, apis: apis)
    access.relays = relays
    access.location = location
    if let apiKey { access.signIn = .apiKey(apiKey) }
    if let issuerToken { access.signIn = .exchange(issuerToken.source(on: loop)) }
    access.credential = credential
    access.ca = pinnedCAs
    access.nearest = nearest
    access.usesQuic = quic
    access.carrier =
      if let carrier { carrier } else {
        try AgentVariables(only: "CARRIER").carrier() ?? .auto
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

  package func suggestingDev(_ error: AgentError) -> AgentError {
    guard let devAdvice, !error.remedy.hasSuffix(devAdvice) else { return error }
    var advised = error
    advised.remedy += (error.remedy.isEmpty ? "" : "; ") + devAdvice
    return advised
  }
}
