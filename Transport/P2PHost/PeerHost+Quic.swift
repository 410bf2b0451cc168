internal import Base
public import Loop
internal import P2P
internal import Quic

extension PeerHost {
  /// Listens at a UDP address, as `/ip4/0.0.0.0/udp/4001/quic-v1`; port 0: any. Returns it with its port.
  func listen(overQuic place: (host: String, port: UInt16)) throws -> Multiaddr {
    let socket = try ListenSocket(datagrams: DatagramAddress(host: place.host, port: place.port))
    try listen(overQuic: socket)
    return try Multiaddr(Self.text(socket.endpoint, isQuic: true))
  }

  /// Listens over QUIC on a socket that is bound already.
  public func listen(overQuic socket: ListenSocket) throws {
    _ = try makeEndpoint(socket)
    quicPlaces.append(socket.endpoint)
    if connections > 0 { tellPeers() }
  }

  /// Looks a name up, and calls its addresses in turn.
  func dial(
    overQuicByName place: (host: String, port: UInt16), expecting peer: PeerID?,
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
        let addresses = DialPlan(found).addresses.compactMap { host in
          let text = Self.text(.tcp(host: host, port: place.port), isQuic: true)
          return try? Multiaddr(text + (peer.map { "/p2p/\($0)" } ?? ""))
        }
        PeerCall(self, addresses) { ready($0, $1 ?? "") }.begin()
      }
    }
  }

  /// Connects over QUIC to an IP address, from the socket of a listener: the peer sees where this one can be called.
  func dial(
    overQuic place: (host: String, port: UInt16), expecting peer: PeerID?,
    _ ready: @escaping (PeerLink?, String) -> Void
  ) {
    var made: PeerLink?
    let streams = QuicStreams(served, isDialer: true)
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
      try endpoint.dial(address, QuicCarrier(link, streams, expecting: peer))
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
