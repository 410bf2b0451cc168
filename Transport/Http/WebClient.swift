public import Base
public import Loop
internal import Report
internal import Tls

public struct WebRequest: Sendable {
  public var method: String
  public var address: WebAddress
  /// Names in lower case. `host`, `connection` and `content-length` are added.
  public var headers: [(String, String)]
  public var body: [UInt8]
  /// For all of it, from the look-up of the name to the last byte.
  public var timeout: Interval
  /// Bytes of an answer's body; a larger one fails the call.
  public var answerBytes: Int
  /// An answer with this status counts without its body, for which a broken server may make the client wait.
  public var finalStatus: Int?
  /// Judges the addresses that the server's name leads to; nil: all are dialled.
  public var addressFilter: AddressFilter?
  /// CA certificates in DER, which this call trusts instead of the client's.
  public var caCertificates: [[UInt8]] = []
  public init(
    _ method: String, _ address: WebAddress, headers: [(String, String)] = [],
    body: [UInt8] = [], timeout: Interval, answerBytes: Int
  ) {
    self.method = method
    self.address = address
    self.headers = headers
    self.body = body
    self.timeout = timeout
    self.answerBytes = answerBytes
  }
}

public struct WebAnswer: Sendable {
  public var status: Int
  /// Names in lower case.
  public var headers: [(name: String, value: String)] = []
  public var body: [UInt8] = []
  public init(status: Int) { self.status = status }
  /// The first value of a field; `name` in lower case.
  public func header(_ name: String) -> String? { headers.first { $0.name == name }?.value }
}

/// Why a call got no answer.
public struct WebFault: Error, Sendable, CustomStringConvertible {
  public var description: String
  /// The server may have got the request.
  public var wasSent = false
  /// The same call would fail again, whatever the state of the network.
  public var isPermanent: Bool
  /// Why TLS failed, if it did.
  public var reason: FaultReason?
  public init(_ description: String, isPermanent: Bool = false) {
    self.description = description
    self.isPermanent = isPermanent
  }
}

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
