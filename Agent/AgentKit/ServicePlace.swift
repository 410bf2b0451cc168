internal import Base
internal import Grpc
internal import Http
internal import Loop
internal import Tls

/// Where a service is, and how its certificate is checked.
struct ServicePlace: Sendable {
  var endpoint: Endpoint
  var authority: String
  /// Of the path; empty or begins with `/`.
  var prefix: String
  var isSecure: Bool
  private var tls: TlsClientContext?
  /// The name or IP address that the certificate must have.
  private(set) var host: String

  /// `http://host:port` or `https://host:port`, with a path perhaps. `pinned`: a PEM file of authorities in place of those of
  /// the system.
  init(_ text: String, pinned: String?) throws(AgentError) {
    let isSecure = text.hasPrefix("https://")
    guard isSecure || text.hasPrefix("http://") else {
      throw AgentError(
        .transport, "bad_request", "\(text) is no address",
        remedy: "write https://HOST:PORT, or http://HOST:PORT on this machine")
    }
    let rest = text.dropFirst(isSecure ? 8 : 7)
    let slash = rest.firstIndex(of: "/") ?? rest.endIndex
    var authority = String(rest[..<slash])
    prefix = String(rest[slash...])
    while prefix.hasSuffix("/") { prefix.removeLast() }
    if Endpoint(authority) == nil { authority += isSecure ? ":443" : ":80" }
    guard let endpoint = Endpoint(authority), case .tcp(let host, _) = endpoint else {
      throw AgentError(.transport, "bad_request", "\(text) names no host and port")
    }
    self.endpoint = endpoint
    self.authority = authority
    self.isSecure = isSecure
    self.host = host
    if !isSecure { return }
    do throws(TlsError) {
      tls = try TlsClientContext(TlsTrust(authority: pinned), protocols: [.h2])
    } catch {
      throw AgentError(.transport, "bad_certificate", "\(error)")
    }
  }

  func makeWire() -> Wire? { tls?.makeWire(serverName: host) }
  var wireMaker: (@Sendable (String) -> Wire?)? {
    guard let tls else { return nil }
    return { [host] _ in tls.makeWire(serverName: host) }
  }

  var address: String { (isSecure ? "https://" : "http://") + endpoint.description }

  /// Returns the same service at another node, with TLS if this place has it. The node must have a certificate for this place's
  /// host name or, if this place is an IP address, for its own. nil: the node lists no address that leads to it from here.
  func sibling(plaintext: String?, tls secure: String?) -> ServicePlace? {
    guard let listed = (isSecure ? secure : plaintext).flatMap({ Endpoint($0) }),
      case .tcp(let ip, _) = listed, ServicePlace.isNumeric(ip), ip != "0.0.0.0", ip != "::",
      endpoint.isLocal || !listed.isLocal
    else { return nil }
    var place = self
    (place.endpoint, place.authority, place.prefix) = (listed, listed.description, "")
    if ServicePlace.isNumeric(host) { place.host = ip }
    return place
  }

  /// Returns this host at the port of a listed address, whose own host may be a wildcard or behind NAT.
  func atPort(of listed: String?) -> ServicePlace? {
    guard case .tcp(_, let port)? = listed.flatMap({ Endpoint($0) }),
      case .tcp(let host, _) = endpoint
    else { return nil }
    var place = self
    place.endpoint = .tcp(host: host, port: port)
    place.authority = place.endpoint.description
    return place
  }

  /// The name that certificates must have; nil: the IP address that is dialled.
  var serverName: String? { ServicePlace.isNumeric(host) ? nil : host }

  private static func isNumeric(_ host: String) -> Bool {
    host.contains(":") || host.allSatisfy { $0 == "." || $0.isNumber }
  }

  /// - Throws: `bad_request` when there is none, or one is no address.
  static func list(
    _ texts: [String], _ name: String, pinned: String?
  ) throws(AgentError) -> [ServicePlace] {
    if texts.isEmpty {
      throw AgentError(
        .transport, "bad_request", "no address of a \(name)",
        remedy: "write https://HOST:PORT, or http://HOST:PORT on this machine")
    }
    var places: [ServicePlace] = []
    for text in texts { places.append(try ServicePlace(text, pinned: pinned)) }
    return places
  }

  func makeClient(on loop: EventLoop, of count: Int) -> GrpcClient {
    GrpcClient(
      loop: loop, endpoint: endpoint, tls: wireMaker, resolvingNames: true,
      settings: HttpSettings(addresses: count))
  }

  func unreachable(_ why: String) -> AgentError {
    AgentError(
      .transport, "unreachable", "\(authority): \(why)",
      remedy: "check that the relay runs and that this machine reaches it")
  }
}

extension HttpSettings {
  /// For one of so many addresses: with others to go to, a silent service is given up soon.
  init(addresses: Int) {
    self.init()
    if addresses == 1 { return }
    keepalive = AgentLimits.silence
    keepaliveTimeout = AgentLimits.silence
    stallTimeout = AgentLimits.silence
    headTimeout = AgentLimits.silence
  }
}
