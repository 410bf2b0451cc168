internal import Base
internal import Http3
public import Loop
internal import P2P
internal import Quic

extension PeerHost {
  /// Listens at a UDP address, as `/ip4/0.0.0.0/udp/4001/quic-v1`; port 0: any. Returns it with its port. QUIC and WebTransport
  /// at the same address share one socket.
  func listen(at place: (host: String, port: UInt16), over transport: PeerTransport) throws
    -> Multiaddr
  {
    let wanted = try DatagramAddress(host: place.host, port: place.port)
    let endpoint =
      try endpoints.first { canShare($0.address, at: place, with: transport) }
      ?? makeEndpoint(ListenSocket(datagrams: wanted))
    if transport == .webTransport { try serveWebTransport(on: endpoint) }
    let bound = Self.place(of: endpoint.address)
    datagramPlaces.append((bound, transport))
    if connections > 0 { tellPeers() }
    return withCertificateHashes(try Multiaddr(Self.text(bound, over: transport)))
  }

  /// True when a socket listens at the place, and for the other transport only.
  private func canShare(
    _ bound: DatagramAddress, at place: (host: String, port: UInt16), with transport: PeerTransport
  ) -> Bool {
    let port = place.port == 0 ? bound.port : place.port
    let served = datagramPlaces.filter { $0.endpoint == Self.place(of: bound) }
    return (try? DatagramAddress(host: place.host, port: port)) == bound
      && served.count == 1 && served[0].transport != transport
  }

  private static func place(of address: DatagramAddress) -> Endpoint {
    Endpoint(address.description) ?? .tcp(host: "", port: address.port)
  }

  /// Listens over QUIC on a socket that is bound already.
  public func listen(overQuic socket: ListenSocket) throws {
    _ = try makeEndpoint(socket)
    datagramPlaces.append((socket.endpoint, .quic))
    if connections > 0 { tellPeers() }
  }

  /// Looks a name up, and calls its addresses in turn.
  func dial(
    _ address: Multiaddr, lookingUp place: (host: String, port: UInt16),
    _ ready: @escaping (PeerLink?, String) -> Void
  ) {
    do throws(SocketError) {
      if let proxy = try proxy(for: place) {
        return ready(nil, "QUIC to \(place.host) cannot pass the proxy \(proxy): use a TCP address")
      }
    } catch {
      return ready(nil, error.description)
    }
    NameLookup.find(place.host, on: loop) { [self] answer in
      switch answer {
      case .failure(let error): ready(nil, error.description)
      case .success(let found):
        let addresses = DialPlan(found).addresses.compactMap { address.at(host: $0) }
        PeerCall(self, addresses) { ready($0, $1 ?? "") }.begin()
      }
    }
  }

  /// Connects over QUIC or WebTransport to an IP address, from a listener's socket: the peer sees where this one can be called.
  func dial(
    _ target: Multiaddr, overQuic place: (host: String, port: UInt16),
    _ ready: @escaping (PeerLink?, String) -> Void
  ) {
    var made: PeerLink?
    let streams = QuicStreams(served, isDialer: true, over: target.transport ?? .quic)
    let link = makeLink(streams, isDialer: true) { reason in
      ready(reason == nil ? made : nil, reason ?? "")
      made = nil
    }
    made = link
    do {
      let address = try DatagramAddress(host: place.host, port: place.port)
      let endpoint =
        try endpoint(for: address)
        ?? makeEndpoint(
          ListenSocket(
            datagrams: DatagramAddress(host: address.isV6 ? "::" : "0.0.0.0", port: 0)))
      if streams.transport == .quic {
        try endpoint.dial(address, QuicCarrier(link, streams, expecting: target.peer))
      } else {
        let carrier = webTransportCarrier(to: target, at: address, link, streams)
        try endpoint.dial(address, profile: .webTransport, carrier)
      }
    } catch {
      made = nil
      drop(link)
      ready(nil, "\(error)")
    }
  }

  /// The socket of a listener from which packets get to an address: from one on loopback none leaves the machine.
  private func endpoint(for address: DatagramAddress) -> QuicEndpoint? {
    endpoints.first {
      $0.address.isV6 == address.isV6
        && (!$0.address.peer.isLoopback || address.peer.isLoopback)
    }
  }

  /// Sends packets without a meaning from where this peer listens, so that its NAT takes a call from there for an answer.
  func knock(at place: (host: String, port: UInt16)) {
    guard let address = try? DatagramAddress(host: place.host, port: place.port),
      let endpoint = endpoint(for: address)
    else { return }
    for number in 0..<Limits.p2pKnocks {
      loop.schedule(after: .milliseconds(number * Limits.p2pKnockMilliseconds)) {
        [weak endpoint] in endpoint?.knock(at: address)
      }
    }
  }

  private func makeEndpoint(_ socket: ListenSocket) throws -> QuicEndpoint {
    let certificate = try self.certificate ?? makeCertificate()
    self.certificate = certificate
    // One for each address: a token that is seen at one of them ends nothing at another.
    let secret = "secret of QUIC's stateless resets at \(socket.endpoint)"
    let endpoint = try QuicEndpoint(
      socket, on: loop, certificate,
      profile: QuicProfile(protocols: [CertificateProof.protocolName]),
      secret: identity.sign(Array(secret.utf8))
    ) { [unowned self] _ in
      let streams = QuicStreams(served, isDialer: false)
      return QuicCarrier(makeLink(streams, isDialer: false, nil), streams, expecting: nil)
    }
    endpoint.start()
    endpoints.append(endpoint)
    return endpoint
  }

  private func makeCertificate() throws(QuicFault) -> QuicCertificate {
    try QuicCertificate(extension: CertificateProof.identifier) { [identity] publicKey in
      CertificateProof(identity, publicKey: publicKey).bytes
    }
  }
}
