internal import Base

/// An entry of a list of hosts, such as `NO_PROXY`. Pure.
public struct HostPattern: Sendable {
  private enum Hosts {
    case all
    case name(String)
    /// The name and the names under it.
    case domain(String)
    case network([UInt8], bits: Int)
  }

  private var hosts: Hosts
  /// nil: every port.
  private var port: UInt16?

  /// Reads `*`, `[*][.]DOMAIN[:PORT]`, `IP[:PORT]` or `IP/BITS`; nil for a malformed network.
  /// `coversSubdomains`: a domain does so without `*.` or `.` before it.
  public init?(_ entry: String, coversSubdomains: Bool = false) {
    let parts = entry.split(separator: "/", maxSplits: 1)
    guard var host = parts.first.map({ String($0) }) else { return nil }
    var port: UInt16?
    if !HostName.isAddress(host), case .tcp(let name, let number)? = Endpoint(host),
      !host.hasSuffix("]")
    {
      host = name
      port = number
    }
    self.port = port
    host.removeAll { $0 == "[" || $0 == "]" }
    if host == "*" {
      hosts = .all
    } else if let bytes = Text.addressBytes(host) {
      guard let bits = parts.count == 2 ? Int(parts[1]) : bytes.count * 8,
        (0...bytes.count * 8).contains(bits)
      else { return nil }
      hosts = .network(bytes, bits: bits)
    } else {
      let name = host.drop { $0 == "*" || $0 == "." }
      let domain = HostName.canonical(String(name))
      if domain.isEmpty { return nil }
      hosts = coversSubdomains || name.count < host.count ? .domain(domain) : .name(domain)
    }
  }

  public var coversAllHosts: Bool { if case .all = hosts { true } else { false } }

  /// A name is never looked up to compare it with a network.
  public func covers(_ host: String, port: UInt16) -> Bool {
    guard (self.port ?? port) == port else { return false }
    switch hosts {
    case .all: return true
    case .name(let name): return HostName.canonical(host) == name
    case .domain(let domain):
      return !HostName.isAddress(host) && ".\(HostName.canonical(host))".hasSuffix(".\(domain)")
    case .network(let network, let bits):
      guard let bytes = Text.addressBytes(host), bytes.count == network.count else {
        return false
      }
      return (0..<bits).allSatisfy { (bytes[$0 / 8] ^ network[$0 / 8]) & (0x80 >> ($0 % 8)) == 0 }
    }
  }
}
