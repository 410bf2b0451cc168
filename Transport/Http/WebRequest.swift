public import Base
public import Loop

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

  /// Returns all that precedes the body. `forwarder`: the proxy that gets the request itself.
  package func head(for forwarder: HttpProxy? = nil) -> String {
    let target = forwarder == nil ? address.target : address.description
    var head = "\(method) \(target) HTTP/1.1\r\n"
    if let credentials = forwarder?.authorization {
      head += "proxy-authorization: \(credentials)\r\n"
    }
    head += "host: \(address.authority)\r\nconnection: close\r\n"
    for (name, value) in headers where (name + value).utf8.allSatisfy({ $0 >= 0x20 }) {
      head += "\(name): \(value)\r\n"
    }
    if !body.isEmpty || method == "POST" {
      head += "content-length: \(body.count)\r\n"
    }
    return head + "\r\n"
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
