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

  /// nil: connections are direct.
  private(set) var proxy: HttpProxy?
  private let proxies: ProxyRules

  /// `text`: a `ServiceAddress`. `pinned`: nil for the system's CAs.
  init(_ text: String, pinned: PinnedCAs?, proxies: ProxyRules = .current)
    throws(AgentError)
  {
    let address = try ServiceAddress(text)
    endpoint = address.endpoint
    authority = address.endpoint.description
    prefix = address.prefix
    isSecure = address.isSecure
    host = address.host
    self.proxies = proxies
    do throws(SocketError) {
      proxy = try proxies.proxy(for: endpoint, isSecure: isSecure)
    } catch {
      throw AgentError(
        .transport, "bad_request", error.description,
        remedy: "correct the variable, or add \(host) to NO_PROXY")
    }
    if !isSecure { return }
    var trust = TlsTrust()
    trust.caCertificates = try pinned?.certificates() ?? []
    do throws(TlsError) {
      tls = try TlsClientContext(trust, protocols: [.h2])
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
  /// host name or, if this place is an IP address, for its listed host. nil: no listed address leads to the node from here.
  func sibling(plaintext: String?, tls secure: String?) -> ServicePlace? {
    guard let text = isSecure ? secure : plaintext, Endpoint(text) != nil,
      let node = try? ServiceAddress("http://" + text), node.prefix.isEmpty,
      node.host != "0.0.0.0", node.host != "::",
      endpoint.isLocal || !(node.endpoint.isLocal || HostName.isLoopback(node.host))
    else { return nil }
    let listed = node.endpoint
    var place = self
    place.endpoint = listed
    place.authority = listed.description
    place.prefix = ""
    if ServicePlace.isNumeric(host) { place.host = node.host }
    // An entry of NO_PROXY for the relay's name covers its nodes.
    if proxy == nil, !HostName.isLoopback(host) { return place }
    do throws(SocketError) {
      place.proxy = try proxies.proxy(for: listed, isSecure: isSecure)
    } catch {
      return nil
    }
    return place
  }

  /// The same port, by the same way, with TLS switched on or off.
  var withOtherScheme: ServicePlace? {
    var other = try? ServicePlace(
      (isSecure ? "http://" : "https://") + authority, pinned: nil, proxies: .direct)
    other?.proxy = proxy
    return other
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

  /// Returns the registry of this place's node: its host at the listed port, without TLS. nil: it is off, or on another
  /// machine's loopback.
  func registry(at listed: String?) -> ServicePlace? {
    guard let place = atPort(of: listed),
      endpoint.isLocal || listed.flatMap({ Endpoint($0) })?.isLocal == false
    else { return nil }
    var registry = try? ServicePlace("http://" + place.authority, pinned: nil, proxies: proxies)
    if proxy == nil { registry?.proxy = nil }
    return registry
  }

  /// The name that certificates must have; nil: the IP address that is dialled.
  var serverName: String? { ServicePlace.isNumeric(host) ? nil : host }

  private static func isNumeric(_ host: String) -> Bool {
    host.contains(":") || host.allSatisfy { $0 == "." || $0.isNumber }
  }

  /// - Throws: `bad_request` when there is none, or one is no address.
  static func list(
    _ texts: [String], _ name: String, pinned: PinnedCAs?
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
      loop: loop, endpoint: endpoint, tls: wireMaker, proxy: proxy,
      settings: HttpSettings(addresses: count))
  }

  func unreachable(_ why: String) -> AgentError {
    AgentError(
      .transport, "unreachable", why.contains(authority) ? why : "\(authority): \(why)",
      remedy: "check that the relay runs and that this machine reaches it")
  }
}
