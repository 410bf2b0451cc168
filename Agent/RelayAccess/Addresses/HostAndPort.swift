internal import Base

/// `HOST:PORT` or `[V6]:PORT`.
package struct HostAndPort: Hashable, Sendable, CustomStringConvertible {
  /// A name, or an IP address without brackets.
  package var host: String
  package var port: UInt16

  init?(_ text: String?) {
    guard let text, !text.hasPrefix("unix:"), let colon = text.lastIndex(of: ":"),
      let port = UInt16(text[text.index(after: colon)...])
    else { return nil }
    var host = text[..<colon]
    if host.hasPrefix("["), host.hasSuffix("]") { host = host.dropFirst().dropLast() }
    guard !host.isEmpty else { return nil }
    self.host = String(host)
    self.port = port
  }

  package var description: String {
    host.utf8.contains(UInt8(ascii: ":")) ? "[\(host)]:\(port)" : "\(host):\(port)"
  }

  var isNumeric: Bool { groups != nil }

  var isWildcard: Bool {
    groups == [0, 0, 0, 0, 0, 0, 0, 0] || groups == Self.mappedPrefix + [0, 0]
  }

  /// Whether only this machine can reach the host.
  var isLoopback: Bool {
    guard let groups else {
      return host.lowercased().split(whereSeparator: { $0 == "." }).last == "localhost"
    }
    return groups == [0, 0, 0, 0, 0, 0, 0, 1]
      || groups.starts(with: Self.mappedPrefix) && groups[6] >> 8 == 127
  }

  // MARK: IP addresses (RFC 4291 section 2.2)

  private static let mappedPrefix: [UInt16] = [0, 0, 0, 0, 0, 0xffff]

  /// The eight groups of an IPv6 address, or of a mapped IPv4 address; nil for a name.
  private var groups: [UInt16]? {
    // A link-local address is followed by `%` and the name of an interface.
    guard let bytes = Text.addressBytes(String(host.prefix { $0 != "%" })) else { return nil }
    let groups: [UInt16] = stride(from: 0, to: bytes.count, by: 2).map {
      UInt16(bigEndianBytes: bytes[$0...].prefix(2))
    }
    return groups.count == 2 ? Self.mappedPrefix + groups : groups
  }
}
