internal import Base

/// A forward proxy that speaks HTTP/1.1. Its description has no credentials.
public struct HttpProxy: Sendable, Equatable, CustomStringConvertible {
  public let host: String
  public let port: UInt16
  /// The value of `Proxy-Authorization`; nil without a user.
  public let authorization: String?

  /// Reads `[http://][USER[:PASSWORD]@]HOST[:PORT][/]`. An error never quotes the text, which may hold a password.
  public init(_ text: String) throws(SocketError) {
    var rest = text[...]
    let scheme = rest.prefix { $0.isLetter || $0.isNumber }
    if rest.dropFirst(scheme.count).hasPrefix("://") {
      guard scheme.lowercased() == "http" else {
        throw SocketError("\(scheme):// proxies are not supported, only http://")
      }
      rest = rest.dropFirst(scheme.count + 3)
    }
    // The last `@`, so that a password may hold one without an escape.
    if let at = rest.lastIndex(of: "@") {
      let user = rest[..<at].contains(":") ? rest[..<at] : rest[..<at] + ":"
      authorization = "Basic " + StandardBase64.encode(Text.percentDecodeLeniently(user))
      rest = rest[at...].dropFirst()
    } else {
      authorization = nil
    }
    let authority = String(rest.prefix { $0 != "/" })
    let hasPort = authority.contains(":") && !authority.hasSuffix("]")
    guard case .tcp(let host, let port)? = Endpoint(hasPort ? authority : authority + ":80"),
      HostName.isAddress(host) || host.utf8.allSatisfy({ $0 > 0x20 && $0 != UInt8(ascii: ":") })
    else { throw SocketError("the value is not of the form http://[USER:PASSWORD@]HOST:PORT") }
    self.host = host
    self.port = port
  }

  public var endpoint: Endpoint { .tcp(host: host, port: port) }
  public var description: String { endpoint.description }

  /// Says that the proxy answered a request for `target` with this status.
  public func refusal(of target: Endpoint, status: Int) -> String {
    let advice = status == 407 ? " (the proxy requires a valid user and password)" : ""
    return "connecting to \(target) through the proxy \(self): HTTP status \(status)\(advice)"
  }
}

/// The client's side of CONNECT (RFC 9110 section 9.3.6). Pure.
package struct ProxyTunnel {
  private let proxy: HttpProxy
  private let target: Endpoint
  /// The line that is being read, and the status of the head that it belongs to.
  private var line: [UInt8] = []
  private var status: Int?
  private var count = 0

  package init(_ proxy: HttpProxy, to target: Endpoint) {
    self.proxy = proxy
    self.target = target
  }

  package var request: String {
    let credentials = proxy.authorization.map { "Proxy-Authorization: \($0)\r\n" } ?? ""
    return
      "CONNECT \(target) HTTP/1.1\r\nHost: \(target)\r\nUser-Agent: posthouse\r\n\(credentials)\r\n"
  }

  /// Takes the next byte of the answer. Returns true when the tunnel is open: further bytes are the target's.
  package mutating func receive(_ byte: UInt8) throws(SocketError) -> Bool {
    count += 1
    if count > Limits.proxyHeadBytes { throw failure("the answer is too long") }
    guard byte == UInt8(ascii: "\n") else {
      if byte != UInt8(ascii: "\r") { line.append(byte) }
      return false
    }
    defer { line = [] }
    guard let status else {
      status = try readStatus()
      return false
    }
    if !line.isEmpty { return false }
    // After an interim answer another head follows.
    self.status = nil
    return status >= 200
  }

  private func readStatus() throws(SocketError) -> Int {
    let words = String(decoding: line, as: UTF8.self).split(separator: " ")
    guard words.count >= 2, words[0].hasPrefix("HTTP/1."), let status = Int(words[1]), status >= 100
    else { throw failure("the answer is not HTTP/1.1") }
    if status >= 300 { throw SocketError(proxy.refusal(of: target, status: status)) }
    return status
  }

  package func failure(_ cause: String) -> SocketError {
    SocketError("connecting to \(target) through the proxy \(proxy): \(cause)")
  }

  package var earlyEnd: SocketError { failure("the proxy closed the connection") }

  /// `reason`: why no connection to the proxy stands.
  package func unreachable(_ reason: String) -> String {
    "the proxy for \(target) is unreachable: \(reason)"
  }
}
