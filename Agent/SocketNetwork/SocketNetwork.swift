package import AgentBase
internal import Http
internal import Loop
package import RelayAccess

/// The network of one agent whose host has only byte sockets and TLS. It speaks HTTP/1.1 and WebSocket.
/// SAFETY: such a host has one thread.
package final class SocketNetwork: HostNetwork, @unchecked Sendable {
  private let sockets: SocketSet
  private let rules: ProxyRules
  private var proxies: [ForwardProxy: HttpProxy] = [:]
  private var trusted: TrustedCAs

  /// `variables`: those of the environment.
  package init(_ host: any SocketHost, variables: [String: String], on loop: any HostLoop) {
    sockets = SocketSet(host, on: loop)
    rules = ProxyRules { variables[$0] }
    trusted = TrustedCAs(host, variables: variables)
  }

  package func offers(_ carrier: Carrier, to place: ServicePlace) -> Bool { carrier == .websocket }

  package func proxy(for endpoint: HostAndPort, isSecure: Bool) throws(AgentError) -> ForwardProxy?
  {
    do throws(SocketError) {
      let target: Endpoint = .tcp(host: endpoint.host, port: endpoint.port)
      guard let proxy = try rules.proxy(for: target, isSecure: isSecure) else { return nil }
      let name: ForwardProxy = isSecure ? .https : .http
      proxies[name] = proxy
      return name
    } catch {
      throw .unusableProxy(error.description, for: endpoint)
    }
  }

  package func load(_ ca: PinnedCAs?) throws(AgentError) {
    if let ca { _ = try trusted.pem(of: ca) }
  }

  package func connect(
    to place: ServicePlace, over carrier: Carrier, _ timeouts: ConnectionTimeouts
  ) -> any HostConnection {
    SocketConnection(route(to: place, over: carrier), timeouts, in: sockets)
  }

  /// Writes what waits, closes all sockets and fails their calls, before it returns. Later calls fail too.
  package func close() { sockets.close() }

  private func route(to place: ServicePlace, over carrier: Carrier) -> Result<
    SocketRoute, SocketError
  > {
    guard carrier == .websocket else {
      return .failure(
        SocketError("\(place.address) has no WebSocket, and HTTP/2 requires the native library"))
    }
    guard let address = WebAddress(place.address + place.prefix) else {
      return .failure(SocketError("HTTP/1.1 cannot name this host or path"))
    }
    var route = SocketRoute(address: address, proxy: place.proxy.flatMap { proxies[$0] })
    do throws(AgentError) {
      if place.isSecure { route.tls = try trusted.request(for: place) }
    } catch {
      return .failure(SocketError(error.text))
    }
    return .success(route)
  }
}
