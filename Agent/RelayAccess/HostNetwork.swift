package import AgentBase
package import Base

/// The protocol between an agent and a node.
public enum Carrier: String, Sendable {
  case http2
  case http3
  /// Calls go over WebSocket, and requests of the token API over HTTP/1.1.
  case websocket
}

/// Names one of the host's forward proxies, by the scheme for which it is configured.
package enum ForwardProxy: Sendable { case https, http }

/// The sockets that a host gives the core. Only `connect` belongs to the loop.
package protocol HostNetwork: AnyObject, Sendable {
  func offers(_ carrier: Carrier, to place: ServicePlace) -> Bool
  /// Returns nil for a direct connection. Throws `bad_request` if the host's settings name no usable proxy.
  func proxy(for endpoint: HostAndPort, isSecure: Bool) throws(AgentError) -> ForwardProxy?
  /// Throws `bad_certificate` if these CAs cannot be used; nil: the system's.
  func load(_ ca: PinnedCAs?) throws(AgentError)
  func connect(to place: ServicePlace, over carrier: Carrier, _ timeouts: ConnectionTimeouts)
    -> any HostConnection
}

/// When a host gives a connection up.
package struct ConnectionTimeouts: Sendable {
  /// After so long without a byte the server gets a ping, which it must answer within the same time.
  package var silence: Interval
  /// A connection without calls is closed after this time; nil: it stays.
  package var idle: Interval?

  /// With other addresses to go to, a silent service is given up sooner.
  package init(addresses: Int, idle: Interval? = nil) {
    silence = addresses > 1 ? AgentLimits.silence : AccessLimits.soleSilence
    self.idle = idle
  }
}

/// Carries calls to one place. It dials with its first call, and again after a loss. No method calls back before it returns.
package protocol HostConnection: AnyObject {
  func open(_ path: String, metadata: [(String, String)], _ receiver: any RpcReceiver)
    -> any HostStream
  /// A request must not wait for parked ones.
  func send(_ request: ApiRequest, _ done: @escaping (Result<HttpAnswer, HttpFailure>) -> Void)
    -> Cancellation
  /// Begins to connect ahead of the first `open`. A failure is not reported, as that call dials again.
  func connectAhead()
  /// The step at which the dial hangs, in words; nil: the socket is connected, or the host cannot tell.
  var pendingStep: String? { get }
  /// Fails the open calls, and all later ones.
  func close()
}

extension HostConnection {
  /// A host may leave the dial to the first call.
  package func connectAhead() {}
}

/// A call, with the further controls that channels use.
package protocol HostStream: RpcStream {
  func pauseReading()
  /// Delivers the waiting messages before it returns.
  func resumeReading()
  func trailer(_ name: String) -> String?
}

/// An HTTP request of the token API.
package struct ApiRequest: Sendable {
  package var method = "GET"
  /// With the place's prefix and the query.
  package var path: String
  package var headers: [(String, String)] = []
  package var body: [UInt8] = []
  /// The host need not wait for the body of an answer with this status.
  package var finalStatus: Int?
  /// The server may hold the request until something happens.
  package var isParked: Bool = false
}

/// An answer of the token API.
package struct HttpAnswer: Sendable {
  package var status: Int
  package var body: [UInt8]
  package var retryAfter: Int?
  /// The name of a `FaultReason`.
  package var reason: String?

  package init(status: Int, body: [UInt8] = [], retryAfter: Int? = nil, reason: String? = nil) {
    self.status = status
    self.body = body
    self.retryAfter = retryAfter
    self.reason = reason
  }

  /// `header` returns the value of a field, whose name is in lower case.
  package init(status: Int, body: [UInt8], header: (String) -> String?) {
    let seconds: Int? = header("retry-after").flatMap { Int64($0) }.map { Int(clamping: $0) }
    self.init(status: status, body: body, retryAfter: seconds, reason: header(FaultReason.field))
  }
}

/// Why there is no answer.
package struct HttpFailure: Error {
  package var text: String
  package var reason: FaultReason?
  /// The service may have got the request.
  package var wasSent: Bool

  package init(_ text: String, reason: FaultReason? = nil, wasSent: Bool) {
    self.text = text
    self.reason = reason
    self.wasSent = wasSent
  }
}

extension AgentError {
  package static func unusableProxy(_ why: String, for endpoint: HostAndPort) -> AgentError {
    AgentError(
      .transport, "bad_request", why,
      remedy: "correct the variable, or add \(endpoint.host) to NO_PROXY")
  }

  package static let noHttp2 = AgentError(
    .transport, "bad_request", "the carrier http2 requires the native library",
    remedy: "set carrier or POSTHOUSE_CARRIER to auto or websocket")
}
