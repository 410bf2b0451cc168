internal import Base
public import Loop
internal import Report
internal import Tls

/// Calls servers anywhere over HTTP/1.1, with TLS by the system's authorities. Each call has a connection of its own; redirects
/// are not followed. It has a loop of its own, begun with the first call. Safe from any thread.
public final class WebClient: Sendable {
  public typealias Done = @Sendable (Result<WebAnswer, WebFault>) -> Void

  private let loop = Lock<EventLoop?>(nil)
  private let tls = Lock<TlsClientContext?>(nil)
  private let caFile: String?
  private let proxies: ProxyRules

  /// `caFile`: a PEM file of authorities to trust instead of the system's.
  public init(caFile: String? = nil, proxies: ProxyRules = .direct) {
    self.caFile = caFile
    self.proxies = proxies
  }

  /// `done` is called once, on the client's loop; on the caller's thread when there is none.
  public func call(_ request: WebRequest, _ done: @escaping Done) {
    let loop: EventLoop
    do throws(SocketError) {
      loop = try begin()
    } catch {
      return done(.failure(WebFault(error.description)))
    }
    loop.post { [self] in
      let exchange = WebExchange(request, done)
      let address = request.address
      do throws(SocketError) {
        let proxy = try proxies.proxy(for: address.endpoint, isSecure: address.isSecure)
        // Proxies commonly allow CONNECT to port 443 only, and forward plaintext requests themselves.
        exchange.forwarder = address.isSecure ? nil : proxy
        exchange.start(
          on: loop, wire: try wire(for: address, request.caCertificates),
          through: address.isSecure ? proxy : nil, at: exchange.forwarder?.endpoint)
      } catch {
        exchange.finish(.failure(WebFault(error.description)))
      }
    }
  }

  private func begin() throws(SocketError) -> EventLoop {
    try loop.withLock { held in
      Result { () throws(SocketError) -> EventLoop in
        if let held { return held }
        let made = try EventLoop.start(index: 0, name: "web")
        held = made
        return made
      }
    }.get()
  }

  /// nil: the address is one in the clear.
  private func wire(for address: WebAddress, _ caCertificates: [[UInt8]]) throws(SocketError)
    -> Wire?
  {
    guard address.isSecure else { return nil }
    let context = try tls.withLock { held in
      Result { () throws(TlsError) -> TlsClientContext in
        if let held, caCertificates.isEmpty { return held }
        var trust = TlsTrust(caFile: caFile)
        trust.caCertificates = caCertificates
        let made = try TlsClientContext(trust, protocols: [.http11])
        if caCertificates.isEmpty { held = made }
        return made
      }.mapError { SocketError("TLS: \($0)") }
    }.get()
    guard let wire = context.makeWire(serverName: address.host) else {
      throw SocketError("TLS could not start")
    }
    return wire
  }

  /// Ends the loop; calls that are under way fail.
  public func close() { loop.withLock { $0?.stop() } }
}
