/// Decides which connections go through a proxy, from the variables that curl and httpx read. Pure.
/// docs/reference/variables.md describes them.
public struct ProxyRules: Sendable {
  private var secure: Result<HttpProxy, SocketError>?
  private var plaintext: Result<HttpProxy, SocketError>?
  private var exemptions: [HostPattern] = []

  /// No connection goes through a proxy.
  public static let direct = ProxyRules { _ in nil }

  /// `variable` returns the value of an environment variable.
  public init(_ variable: (String) -> String?) {
    /// The lower-case name wins, also when its value is empty.
    func find(_ name: String) -> (name: String, value: String)? {
      // Under CGI a request's `Proxy` header sets HTTP_PROXY (CVE-2016-5385).
      let isForgeable = name == "http_proxy" && variable("REQUEST_METHOD") != nil
      let name = variable(name) != nil || isForgeable ? name : name.uppercased()
      let words = variable(name)?.split(whereSeparator: { $0.isWhitespace }) ?? []
      return words.isEmpty ? nil : (name, words.joined(separator: " "))
    }
    func proxy(_ name: String) -> Result<HttpProxy, SocketError>? {
      find(name).map { found in
        Result { () throws(SocketError) in try HttpProxy(found.value) }
          .mapError { SocketError("\(found.name): \($0)") }
      }
    }
    // ALL_PROXY often names a SOCKS proxy that is meant for other programs.
    let fallback = proxy("all_proxy").flatMap { (try? $0.get()) == nil ? nil : $0 }
    secure = proxy("https_proxy") ?? fallback
    plaintext = proxy("http_proxy") ?? fallback
    let entries = find("no_proxy")?.value.split { $0 == "," || $0 == " " } ?? []
    exemptions = entries.compactMap { HostPattern(String($0), coversSubdomains: true) }
  }

  /// Returns the proxy for a connection with or without TLS; nil: the connection is direct.
  /// - Throws: when the variable that applies names no usable proxy.
  public func proxy(for endpoint: Endpoint, isSecure: Bool) throws(SocketError) -> HttpProxy? {
    guard case .tcp(let host, let port) = endpoint, let chosen = isSecure ? secure : plaintext,
      !HostName.isLoopback(host),
      !exemptions.contains(where: { $0.covers(host, port: port) })
    else { return nil }
    return try chosen.get()
  }
}
