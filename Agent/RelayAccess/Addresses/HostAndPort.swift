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
    let text = host.prefix { $0 != "%" }
    if let groups = Self.groups(ofV4: text) { return Self.mappedPrefix + groups }
    var parts = text.split(omittingEmptySubsequences: false) { $0 == ":" }
    if parts.first == "", !text.hasPrefix("::") { return nil }
    if parts.last == "", !text.hasSuffix("::") { return nil }
    if text.hasPrefix("::") { parts.removeFirst() }
    if text.hasSuffix("::") { parts.removeLast() }
    var groups: [UInt16] = []
    var gap: Int?
    for (index, part) in parts.enumerated() {
      if part.isEmpty, gap == nil {
        gap = index
      } else if index == parts.count - 1, let last = Self.groups(ofV4: part) {
        groups += last
      } else if part.count <= 4, let group = UInt16("+" + part, radix: 16) {
        groups.append(group)
      } else {
        return nil
      }
    }
    guard let gap else { return groups.count == 8 ? groups : nil }
    guard groups.count < 8 else { return nil }
    groups.insert(contentsOf: repeatElement(0, count: 8 - groups.count), at: gap)
    return groups
  }

  private static func groups(ofV4 text: Substring) -> [UInt16]? {
    let parts = text.split(omittingEmptySubsequences: false) { $0 == "." }
    // The added sign makes a number with a sign of its own invalid.
    let bytes = parts.compactMap { UInt8("+" + $0) }.map { UInt16($0) }
    guard parts.count == 4, bytes.count == 4 else { return nil }
    return [bytes[0] << 8 | bytes[1], bytes[2] << 8 | bytes[3]]
  }
}
