internal import AdminMessages
internal import Base
internal import Http
internal import Settings

/// The addresses of the token API in a credential.
enum RelayUrl {
  /// Of a node of 0.4.0, which does not choose them itself, a credential gets at most so many.
  private static let nodeCount: Int = 5

  /// Returns the URLs that a cluster gives a new credential; nil: it has none that covers more than the asked node.
  static func ofCluster(_ status: AdminNodeStatus) -> String? {
    let urls: [String] =
      status.credentialUrls.isEmpty
      ? Array(status.edgeUrls.prefix(nodeCount)) : status.credentialUrls
    return urls.isEmpty ? nil : urls.joined(separator: ",")
  }

  /// Whether one of a credential's URLs has the host and the port of a listed one.
  static func isAny(of text: String, among listed: [String]) -> Bool {
    let places: [HostPort] = listed.compactMap { WebAddress($0)?.hostPort }
    return ((try? parse(text)) ?? []).contains { places.contains($0.hostPort) }
  }

  /// Reads one or more URLs with commas between them. Errors do not repeat the text, which may hold a password.
  static func parse(_ text: String) throws(Fault) -> [WebAddress] {
    let parts = text.split { $0 == "," || $0.isWhitespace }
    let addresses = parts.compactMap { WebAddress(String($0)) }.filter { !$0.target.contains("?") }
    guard !parts.isEmpty, addresses.count == parts.count else {
      throw Fault(.usage, "--url must be https://HOST[:PORT] or http://HOST[:PORT]")
    }
    return addresses
  }

  /// Returns the URL without a final slash.
  static func text(_ address: WebAddress) -> String {
    String(address.description.dropLast(address.target.hasSuffix("/") ? 1 : 0))
  }

  /// Chooses among a node's URLs; nil: none is known to reach the node without sending the key over a network in clear text.
  /// - Parameter remoteHost: The name by which this command has reached a node on another machine.
  static func choose(from listed: [String], remoteHost: String?, hasCA: Bool) -> String? {
    let addresses = listed.compactMap { WebAddress($0) }
    let open = addresses.filter { !$0.hostPort.isLoopback }
    guard var best = open.first(where: \.isSecure) else {
      let local = addresses.first { $0.isSecure == hasCA } ?? addresses.first
      return remoteHost == nil && open.isEmpty ? local.map(text) : nil
    }
    if best.hostPort.isWildcard {
      guard let remoteHost else { return nil }
      best.host = remoteHost
    }
    return text(best)
  }
}

extension WebAddress {
  /// Whether requests cross a network in clear text.
  var isExposed: Bool { !isSecure && !hostPort.isLoopback }
  var hostPort: HostPort { HostPort(host: host, port: port) }
}
