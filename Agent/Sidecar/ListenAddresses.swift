internal import Base
internal import P2P

/// Applies `enable_quic` and `enable_webtransport` to `listen_addrs`.
enum ListenAddresses {
  /// Returns the addresses to listen on. WebTransport without an address of its own gets those of QUIC, or else the UDP ports
  /// with the numbers of the TCP ports.
  static func select(
    _ given: [Multiaddr], quic: Bool, webTransport: Bool, warnings: inout [String]
  ) throws(Fault) -> [Multiaddr] {
    var selected: [Multiaddr] = []
    for address in given {
      switch address.transport {
      case nil:
        warnings.append(
          "\(address) is not listened on: peers connect over plain TCP, QUIC or WebTransport")
      case .quic where !quic: break
      case .webTransport where !webTransport:
        warnings.append("\(address) is not listened on: enable_webtransport is off")
      case .webTransport where !address.certificateHashes.isEmpty:
        throw Fault(.badSetting, "listen_addrs: \(address) has a certhash; the daemon adds its own")
      default: selected.append(address)
      }
    }
    guard webTransport, !given.contains(where: { $0.transport == .webTransport }) else {
      return selected
    }
    let model: PeerTransport = given.contains { $0.transport == .quic } ? .quic : .tcp
    return selected
      + given.filter { $0.transport == model }.compactMap {
        try? Multiaddr([$0.parts[0]]).adding(.udp, $0.parts[1].value).adding(.quicV1)
          .adding(.webtransport)
      }
  }
}
