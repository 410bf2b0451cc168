public import Loop

/// `http://HOST[:PORT]/PATH?QUERY`, or with `https`.
public struct WebAddress: Sendable, Hashable, CustomStringConvertible {
  public var isSecure: Bool
  /// A name or a numeric address, in small letters, IPv6 without brackets.
  public var host: String
  public var port: UInt16
  /// Path and query; begins with `/`.
  public var target: String

  /// nil: the text is no such address, or has a user's name in it, or something that no request line can carry.
  public init?(_ text: String) {
    let lower = String(text.prefix(8)).lowercasedAscii
    isSecure = lower == "https://"
    guard isSecure || lower.hasPrefix("http://"),
      text.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f })
    else { return nil }
    var rest = text.dropFirst(isSecure ? 8 : 7)
    if let mark = rest.firstIndex(of: "#") { rest = rest[..<mark] }
    let end = rest.firstIndex { $0 == "/" || $0 == "?" } ?? rest.endIndex
    var authority = String(rest[..<end])
    guard !authority.isEmpty, !authority.contains("@") else { return nil }
    if !authority.hasSuffix("]"), authority.contains(":") {
      if authority.hasSuffix(":") { return nil }
    } else {
      authority += isSecure ? ":443" : ":80"
    }
    guard case .tcp(let host, let port)? = Endpoint(authority), port > 0,
      host.utf8.allSatisfy({ $0 != UInt8(ascii: "\\") && $0 != UInt8(ascii: "%") })
    else { return nil }
    self.host = host.lowercasedAscii
    self.port = port
    let target = String(rest[end...])
    self.target = target.hasPrefix("/") ? target : "/" + target
  }

  /// The same server, with another path.
  public func at(_ target: String) -> WebAddress {
    var other = self
    other.target = target
    return other
  }

  /// The address that a reference in a document or a `location` field from here stands for (RFC 3986 section 5.2). Dot segments
  /// are left to the server.
  public func resolving(_ reference: String) -> WebAddress? {
    let scheme = isSecure ? "https:" : "http:"
    if reference.hasPrefix("//") { return WebAddress(scheme + reference) }
    if reference.prefix(while: { $0 != "/" && $0 != "?" }).contains(":") {
      return WebAddress(reference)
    }
    var base = target.prefix { $0 != "?" }
    if reference.hasPrefix("/") {
      base = ""
    } else if !reference.hasPrefix("?") {
      while !base.hasSuffix("/") { base.removeLast() }
    }
    return WebAddress("\(scheme)//\(authority)\(base)\(reference)")
  }

  /// Scheme, host and port (RFC 6454).
  public var origin: WebAddress { at("/") }

  /// `HOST[:PORT]`, as it stands in the field `host`.
  public var authority: String {
    let name = host.contains(":") ? "[\(host)]" : host
    return port == (isSecure ? 443 : 80) ? name : "\(name):\(port)"
  }
  public var description: String { (isSecure ? "https://" : "http://") + authority + target }
  public var endpoint: Endpoint { .tcp(host: host, port: port) }
}
