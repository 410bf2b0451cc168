internal import Base

/// Questions about the host of an endpoint: a name or an IP address, without brackets.
public enum HostName {
  public static func isAddress(_ host: String) -> Bool { Text.addressBytes(host) != nil }

  /// Returns the form in which names are compared: lower case, without the trailing dot.
  public static func canonical(_ host: String) -> String {
    (host.hasSuffix(".") ? String(host.dropLast()) : host).lowercased()
  }

  /// True for a host that leads to this machine whatever the name servers say. Linux treats the unspecified address as loopback.
  public static func isLoopback(_ host: String) -> Bool {
    guard var bytes = Text.addressBytes(host) else { return isLocalhost(host) }
    if bytes.starts(with: [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff]) { bytes.removeFirst(12) }
    if bytes.count == 4 { return bytes[0] == 127 || bytes == [0, 0, 0, 0] }
    return bytes.dropLast().allSatisfy { $0 == 0 } && bytes[15] <= 1
  }

  /// True for a host that is not globally reachable, by IANA's registries of special-purpose addresses: loopback, private,
  /// link-local and the like. Of names, only `localhost` is known without a lookup.
  public static func isPrivate(_ host: String) -> Bool {
    guard let bytes = Text.addressBytes(String(host.prefix { $0 != "%" })) else {
      return isLocalhost(host)
    }
    if bytes.count == 4 { return isPrivate(v4: bytes) }
    // IPv4 inside IPv6: mapped, NAT64 (RFC 6052) and 6to4.
    let zeros = [UInt8](repeating: 0, count: 8)
    if bytes.starts(with: zeros + [0, 0, 0xff, 0xff])
      || bytes.starts(with: [0, 0x64, 0xff, 0x9b] + zeros)
    {
      return isPrivate(v4: Array(bytes[12...]))
    }
    if bytes.starts(with: [0x20, 0x02]) { return isPrivate(v4: Array(bytes[2..<6])) }
    // Global unicast is 2000::/3, without Teredo and the range for documentation.
    return bytes[0] & 0xe0 != 0x20 || bytes.starts(with: [0x20, 0x01, 0, 0])
      || bytes.starts(with: [0x20, 0x01, 0x0d, 0xb8])
  }

  private static func isPrivate(v4 bytes: [UInt8]) -> Bool {
    switch (bytes[0], bytes[1], bytes[2]) {
    case (0, _, _), (10, _, _), (127, _, _), (224...255, _, _): true
    case (100, 64...127, _), (169, 254, _), (172, 16...31, _), (192, 168, _), (198, 18...19, _):
      true
    case (192, 0, 0), (192, 0, 2), (198, 51, 100), (203, 0, 113): true
    default: false
    }
  }

  /// True for `localhost` and the names under it (RFC 6761 section 6.3).
  private static func isLocalhost(_ host: String) -> Bool {
    let name = canonical(host)
    return name == "localhost" || name.hasSuffix(".localhost")
  }
}
