internal import Base
internal import Loop
public import P2P

extension PeerHost {
  /// Where others can dial this peer: what is announced, its listeners, and relays. A listener on all interfaces has an address
  /// for each of them; loopback comes last.
  public var addresses: [Multiaddr] {
    var all = announced
    for (endpoint, transport) in places {
      guard case .tcp(let host, let port) = endpoint else { continue }
      let isOpen = host == "0.0.0.0" || host == "::"
      let hosts =
        isOpen ? ownAddresses().filter { host == "::" || !$0.contains(":") } : [host]
      for host in hosts {
        let text = Self.text(.tcp(host: host, port: port), over: transport)
        if let address = try? Multiaddr(text), !all.contains(address) { all.append(address) }
      }
    }
    return all.map(withCertificateHashes) + relays.values.flatMap(\.addresses)
  }

  /// Where this peer listens, at a host that others see it at: a NAT mostly keeps a port that is free.
  func listening(at host: String) -> [Multiaddr] {
    places.compactMap { endpoint, transport in
      guard case .tcp(let own, let port) = endpoint, !Endpoint.tcp(host: own, port: 0).isLocal
      else { return nil }
      return try? Multiaddr(Self.text(.tcp(host: host, port: port), over: transport))
    }
  }

  /// WebTransport comes last: peers dial in this order, and its handshake takes the most round trips.
  private var places: [(endpoint: Endpoint, transport: PeerTransport)] {
    listeners.map { ($0.endpoint, .tcp) } + datagramPlaces.filter { $0.transport == .quic }
      + datagramPlaces.filter { $0.transport == .webTransport }
  }
}
