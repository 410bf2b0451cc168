internal import CSys

/// Questions about the host of an endpoint: a name or an IP address, without brackets.
public enum HostName {
  /// Returns the 4 or 16 bytes of an IP address; nil for a name.
  static func addressBytes(_ host: String) -> [UInt8]? {
    var bytes = [UInt8](repeating: 0, count: 16)
    let count = Int(sys_address_bytes(host, &bytes))
    return count > 0 ? Array(bytes[..<count]) : nil
  }

  public static func isAddress(_ host: String) -> Bool { addressBytes(host) != nil }

  /// Returns the form in which names are compared: lower case, without the trailing dot.
  public static func canonical(_ host: String) -> String {
    (host.hasSuffix(".") ? String(host.dropLast()) : host).lowercased()
  }

  /// True for a host that leads to this machine whatever the name servers say. Linux treats the unspecified address as loopback.
  public static func isLoopback(_ host: String) -> Bool {
    guard var bytes = addressBytes(host) else { return isLocalhost(host) }
    if bytes.starts(with: [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff]) { bytes.removeFirst(12) }
    if bytes.count == 4 { return bytes[0] == 127 || bytes == [0, 0, 0, 0] }
    return bytes.dropLast().allSatisfy { $0 == 0 } && bytes[15] <= 1
  }

  /// True for `localhost` and the names under it (RFC 6761 section 6.3).
  private static func isLocalhost(_ host: String) -> Bool {
    let name = canonical(host)
    return name == "localhost" || name.hasSuffix(".localhost")
  }
}
