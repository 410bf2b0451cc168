package import AgentBase
internal import Base

/// Where a service is, and how its certificate is checked.
package struct ServicePlace: Sendable {
  package private(set) var endpoint: HostAndPort
  /// The prefix of the path, such as `/relay`; empty if there is none.
  package private(set) var prefix: String
  package private(set) var isSecure: Bool
  /// nil: the system's CAs.
  package let ca: PinnedCAs?
  /// The name that the certificate must have; nil: the IP address that is dialled.
  package private(set) var serverName: String?
  /// nil: connections are direct.
  package private(set) var proxy: ForwardProxy?
  let network: any HostNetwork

  /// `text`: a `ServiceAddress`.
  package init(_ text: String, pinned: PinnedCAs?, on network: any HostNetwork) throws(AgentError) {
    let address = try ServiceAddress(text)
    endpoint = address.endpoint
    prefix = address.prefix
    isSecure = address.isSecure
    ca = pinned
    serverName = endpoint.isNumeric ? nil : endpoint.host
    self.network = network
    proxy = try network.proxy(for: endpoint, isSecure: isSecure)
    if isSecure { try network.load(pinned) }
  }

  /// - Throws: `bad_request` when there is none, or one is no address.
  static func list(
    _ texts: [String], _ name: String, pinned: PinnedCAs?, on network: any HostNetwork
  ) throws(AgentError) -> [ServicePlace] {
    if texts.isEmpty { throw .noAddress(of: name) }
    var places: [ServicePlace] = []
    for text in texts { places.append(try ServicePlace(text, pinned: pinned, on: network)) }
    return places
  }

  /// The name or IP address that the certificate must have.
  package var host: String { serverName ?? endpoint.host }
  package var authority: String { endpoint.description }
  package var address: String { (isSecure ? "https://" : "http://") + authority }
  var url: String { address + prefix }

  /// Returns the same service at another node, with TLS if this place has it. The node must have a certificate for this place's
  /// host name or, if this place is an IP address, for its listed host. nil: no listed address leads to the node from here.
  func sibling(plaintext: String?, tls secure: String?) -> ServicePlace? {
    guard let text = isSecure ? secure : plaintext, HostAndPort(text) != nil,
      let node = try? ServiceAddress("http://" + text), node.prefix.isEmpty,
      !node.endpoint.isWildcard, endpoint.isLoopback || !node.endpoint.isLoopback
    else { return nil }
    var place = self
    place.endpoint = node.endpoint
    place.prefix = ""
    if serverName == nil, !node.endpoint.isNumeric { place.serverName = node.endpoint.host }
    // An entry of NO_PROXY for the relay's name covers its nodes.
    if proxy == nil, !endpoint.isLoopback, !endpoint.isWildcard { return place }
    do throws(AgentError) {
      place.proxy = try network.proxy(for: node.endpoint, isSecure: isSecure)
    } catch {
      return nil
    }
    return place
  }

  /// The same port, by the same way, with TLS switched on or off.
  var withOtherScheme: ServicePlace {
    var other = self
    other.isSecure.toggle()
    return other
  }

  /// Returns this host at the port of a listed address, whose own host may be a wildcard or behind NAT.
  func atPort(of listed: String?) -> ServicePlace? {
    guard let port = HostAndPort(listed)?.port else { return nil }
    var place = self
    place.endpoint.port = port
    return place
  }

  /// Returns the registry of this place's node: its host at the listed port, without TLS. nil: it is off, or on another
  /// machine's loopback.
  func registry(at listed: String?) -> ServicePlace? {
    guard let place = atPort(of: listed),
      endpoint.isLoopback || HostAndPort(listed)?.isLoopback == false
    else { return nil }
    var registry = try? ServicePlace("http://" + place.authority, pinned: nil, on: network)
    if proxy == nil { registry?.proxy = nil }
    return registry
  }

  func unreachable(_ why: String, _ reason: FaultReason? = nil) -> AgentError {
    AgentError(
      .transport, "unreachable", why.includes(authority) ? why : "\(authority): \(why)",
      remedy: AgentError.remedy(.unreachable)
    ).because(reason)
  }
}

extension AgentError {
  package static func noAddress(of service: String) -> AgentError {
    AgentError(
      .transport, "bad_request", "no address of a \(service)",
      remedy: "write https://HOST:PORT, or http://HOST:PORT on this machine")
  }
}
