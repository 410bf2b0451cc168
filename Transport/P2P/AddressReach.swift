internal import BaseCrypto

/// The circle of callers that reach an address: the same machine, the same private network, or everybody.
///
/// A loopback address is accepted only from loopback, and a private one only from a private network. So a remote peer
/// cannot make this peer dial a host that only this machine can reach. Every relayed peer counts as remote.
public enum AddressReach: Int, Comparable, Sendable {
  case machine, network, world

  public static func < (a: AddressReach, b: AddressReach) -> Bool { a.rawValue < b.rawValue }

  /// nil for a host name, and for an address that stands for any.
  public init?(host: String) {
    guard let bytes = HostAddress.bytes(host) else { return nil }
    self.init(bytes)
  }

  init?(_ host: [UInt8]) {
    // An IPv4 address inside of IPv6 (RFC 4291 section 2.5.5.2).
    let isInside = host.count == 16 && host.prefix(10).allSatisfy { $0 == 0 }
    if isInside, host[10] == 0xff, host[11] == 0xff {
      self.init(Array(host[12...]))
      return
    }
    if host.allSatisfy({ $0 == 0 }) { return nil }
    if host.count == 4 {
      switch (host[0], host[1]) {
      case (127, _), (0, _): self = .machine
      // RFC 1918, RFC 3927, and the shared space of RFC 6598.
      case (10, _), (192, 168), (169, 254), (172, 16...31), (100, 64...127): self = .network
      default: self = .world
      }
    } else if isInside, host[10...].dropLast().allSatisfy({ $0 == 0 }) {
      self = .machine
    } else {
      // RFC 4193 and RFC 4291 section 2.5.6.
      let isLocal = host[0] & 0xfe == 0xfc || (host[0] == 0xfe && host[1] & 0xc0 == 0x80)
      self = isLocal ? .network : .world
    }
  }
}

extension Multiaddr {
  /// The callers that reach the address, or its relay's; nil for host names, and for addresses that are not IP's.
  public var reach: AddressReach? {
    guard !hasName, let first = parts.first, first.code == .ip4 || first.code == .ip6 else {
      return nil
    }
    return AddressReach(first.value)
  }

  /// Whether to call the address when a peer tells it that is itself reached so.
  public func isCallable(whenAdvertisedFrom teller: AddressReach) -> Bool {
    reach.map { $0 >= teller } ?? false
  }
}
