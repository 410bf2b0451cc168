/// Decides which connections go through a proxy, from the variables that curl and httpx read (docs/networks.md). Pure.
public struct ProxyRules: Sendable {
  /// An entry of `NO_PROXY`.
  private struct Exemption {
    enum Hosts {
      case all
      /// The name and the names under it.
      case domain(String)
      case network([UInt8], bits: Int)
    }
    var hosts: Hosts
    /// nil: every port.
    var port: UInt16?
  }

  private var secure: Result<HttpProxy, SocketError>?
  private var plaintext: Result<HttpProxy, SocketError>?
  private var exemptions: [Exemption] = []

  /// No connection goes through a proxy.
  public static let direct = ProxyRules { _ in nil }

  /// The rules of this process's environment as it is now.
  public static var current: ProxyRules { ProxyRules(environmentValue) }

  /// `variable` returns the value of an environment variable.
  public init(_ variable: (String) -> String?) {
    /// The lower-case name wins, also when its value is empty.
    func find(_ name: String) -> (name: String, value: String)? {
      // Under CGI a request's `Proxy` header sets HTTP_PROXY (CVE-2016-5385).
      let isForgeable = name == "http_proxy" && variable("REQUEST_METHOD") != nil
      let name = variable(name) != nil || isForgeable ? name : name.uppercased()
      let words = variable(name)?.split(whereSeparator: \.isWhitespace) ?? []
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
    exemptions = entries.compactMap(Self.exemption)
  }

  /// Returns the proxy for a connection with or without TLS; nil: the connection is direct.
  /// - Throws: when the variable that applies names no usable proxy.
  public func proxy(for endpoint: Endpoint, isSecure: Bool) throws(SocketError) -> HttpProxy? {
    guard case .tcp(let host, let port) = endpoint, let chosen = isSecure ? secure : plaintext,
      !HostName.isLoopback(host),
      !exemptions.contains(where: { ($0.port ?? port) == port && Self.covers($0.hosts, host) })
    else { return nil }
    return try chosen.get()
  }

  /// Reads `*`, `[*][.]DOMAIN[:PORT]`, `IP[:PORT]` or `IP/BITS`; nil for a malformed network.
  private static func exemption(_ entry: Substring) -> Exemption? {
    let parts = entry.split(separator: "/", maxSplits: 1)
    guard var host = parts.first.map(String.init) else { return nil }
    var port: UInt16?
    if !HostName.isAddress(host), case .tcp(let name, let number)? = Endpoint(host),
      !host.hasSuffix("]")
    {
      (host, port) = (name, number)
    }
    host.removeAll { $0 == "[" || $0 == "]" }
    if host == "*" { return Exemption(hosts: .all, port: port) }
    guard let bytes = HostName.addressBytes(host) else {
      let domain = HostName.canonical(String(host.drop { $0 == "*" || $0 == "." }))
      return domain.isEmpty ? nil : Exemption(hosts: .domain(domain), port: port)
    }
    guard let bits = parts.count == 2 ? Int(parts[1]) : bytes.count * 8,
      (0...bytes.count * 8).contains(bits)
    else { return nil }
    return Exemption(hosts: .network(bytes, bits: bits), port: port)
  }

  /// A name is never looked up to compare it with a network.
  private static func covers(_ hosts: Exemption.Hosts, _ host: String) -> Bool {
    switch hosts {
    case .all: return true
    case .domain(let domain):
      return !HostName.isAddress(host) && ".\(HostName.canonical(host))".hasSuffix(".\(domain)")
    case .network(let network, let bits):
      guard let bytes = HostName.addressBytes(host), bytes.count == network.count else {
        return false
      }
      return (0..<bits).allSatisfy { (bytes[$0 / 8] ^ network[$0 / 8]) & (0x80 >> ($0 % 8)) == 0 }
    }
  }
}
