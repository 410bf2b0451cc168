internal import Base
internal import Http
internal import Loop
internal import Settings

/// Decides which servers the daemon may call, and with which credentials. Pure.
struct OutboundRules: Sendable {
  /// `outbound.hosts`: the only ones that are called; empty: any.
  var hosts: [HostPattern] = []
  /// `outbound.private_hosts`: those that a card, a redirect or a remote caller may lead to although they are private.
  var privateHosts: [HostPattern] = []
  /// The file with the credential, by origin.
  var credentials: [WebAddress: String] = [:]

  /// The party that has named an address.
  enum Source: Equatable, Sendable {
    /// A caller on this machine has typed a URL of this origin. Its cards and redirects may lead anywhere within it.
    case local(WebAddress)
    /// A caller on the network.
    case remote

    /// Plaintext and TLS on their standard ports count as one origin, in the direction of TLS.
    func trusts(_ address: WebAddress) -> Bool {
      guard case .local(let typed) = self, typed.host == address.host else { return false }
      return (typed.port == address.port && (address.isSecure || !typed.isSecure))
        || (typed.port == 80 && address.port == 443 && address.isSecure)
    }
  }

  /// True when the owner has listed the host; `*` in `outbound.hosts` lists none in particular.
  func lists(_ host: String, port: UInt16) -> Bool {
    (hosts.filter { !$0.coversAllHosts } + privateHosts).contains { $0.covers(host, port: port) }
  }

  /// Why the address is not called, as far as that is known without a lookup; nil: it may be.
  func refusal(of address: WebAddress, from source: Source) -> String? {
    guard hosts.isEmpty || hosts.contains(where: { $0.covers(address.host, port: address.port) })
    else { return "\(address.endpoint) is not in outbound.hosts" }
    return filter(for: address, from: source)?(address.host) == false
      ? Self.privateRefusal(address) : nil
  }

  /// Judges the IP addresses of the address's host; nil: all are allowed.
  func filter(for address: WebAddress, from source: Source) -> AddressFilter? {
    if source.trusts(address) || lists(address.host, port: address.port) { return nil }
    return { [self] in !HostName.isPrivate($0) || lists($0, port: address.port) }
  }

  static func privateRefusal(_ address: WebAddress) -> String {
    "\(address.endpoint) is a private address that no local caller has named; "
      + "list it in outbound.private_hosts"
  }

  /// Why a card or a redirect from `place` may not lead to `address`; nil: it may.
  func refusal(of address: WebAddress, namedAt place: WebAddress, from source: Source) -> String? {
    if let why = refusal(of: address, from: source) { return why }
    // Another host proves its name by a certificate.
    guard !address.isSecure, address.host != place.host, !source.trusts(address),
      !lists(address.host, port: address.port)
    else { return nil }
    return "\(address.endpoint) is another host, without TLS; list it in outbound.private_hosts"
  }

  // MARK: settings

  /// Reads a list of hosts. `name`: of the setting.
  static func patterns(_ texts: [String], _ name: String) throws(Fault) -> [HostPattern] {
    var all: [HostPattern] = []
    for text in texts where !text.isEmpty {
      let host = text.hasPrefix("*.") ? String(text.dropFirst(2)) : text
      let isNetwork = HostName.isAddress(String(text.prefix { $0 != "/" }))
      let isHost = WebAddress("http://\(host)") != nil && !host.contains { "/*?#".contains($0) }
      guard text == "*" || isNetwork || isHost, let pattern = HostPattern(text) else {
        throw Fault(
          .badSetting, "\(name): \(text) is none of HOST, HOST:PORT, *.DOMAIN and IP/BITS")
      }
      all.append(pattern)
    }
    return all
  }

  /// Reads `ORIGIN=FILE`. A refusal quotes nothing behind the origin: a token may stand there by mistake.
  mutating func addCredential(_ entry: String, path: (String) -> String) throws(Fault) {
    let parts = entry.split(separator: "=", maxSplits: 1)
    guard parts.count == 2, let origin = WebAddress(String(parts[0])), origin.target == "/" else {
      throw Fault(.badSetting, "outbound.credentials: an entry is not https://HOST[:PORT]=FILE")
    }
    let file = path(String(parts[1]))
    guard Self.credential(in: file) != nil else {
      throw Fault(
        .badSetting,
        "outbound.credentials: the file for \(origin) cannot be read, or holds neither a token "
          + "nor one line NAME: VALUE")
    }
    credentials[origin] = file
  }

  /// The header field that a credential's file stands for: a bearer token, or `NAME: VALUE`.
  static func credential(in file: String) -> (name: String, value: String)? {
    guard let bytes = readFile(file, limit: Limits.webHeadBytes) else { return nil }
    let words = String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isWhitespace)
    guard let first = words.first, words.joined().utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f }),
      bytes.split(whereSeparator: { $0 == 0x0a || $0 == 0x0d }).count == 1
    else { return nil }
    if words.count == 1 { return ("authorization", "Bearer \(first)") }
    guard first.hasSuffix(":"), first.count > 1,
      first.dropLast().allSatisfy({ $0.isLetter || $0.isNumber || $0 == "-" || $0 == "_" })
    else { return nil }
    return (first.dropLast().lowercased(), words.dropFirst().joined(separator: " "))
  }
}
