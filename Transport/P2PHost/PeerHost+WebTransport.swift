internal import Base
internal import Http3
internal import Loop
internal import P2P
internal import Quic

extension PeerHost {
  /// Accepts WebTransport sessions on an endpoint, beside libp2p's own QUIC.
  func serveWebTransport(on endpoint: QuicEndpoint) throws(QuicFault) {
    let schedule = CertificateSchedule(identity)
    let first = try WebTransportCertificates(schedule, period: schedule.period(at: loop.now.wall))
    if webCertificates == nil {
      webCertificates = first
      scheduleRotation()
    }
    endpoint.secondService = QuicService(.webTransport) { [unowned self] in
      rotateCertificates()
      return (webCertificates ?? first).current
    } _: { [unowned self] _ in
      let streams = QuicStreams(served, isDialer: false, over: .webTransport)
      return WebTransportCarrier(
        makeLink(streams, isDialer: false, nil), streams,
        .server(status: WebTransportHandshake.status), start(isDialer: false, expecting: nil),
        hashes: (webCertificates ?? first).confirmed)
    }
  }

  /// Makes the driver that dials a WebTransport address.
  func webTransportCarrier(
    to address: Multiaddr, at place: DatagramAddress, _ link: PeerLink, _ streams: QuicStreams
  ) -> WebTransportCarrier {
    WebTransportCarrier(
      link, streams, .client(authority: place.peer.text, path: WebTransportHandshake.target),
      start(isDialer: true, expecting: address.peer), hashes: address.certificateHashes)
  }

  /// Appends the current hashes to a WebTransport address that has none.
  func withCertificateHashes(_ address: Multiaddr) -> Multiaddr {
    guard address.parts.last?.code == .webtransport else { return address }
    return (webCertificates?.advertised ?? []).reduce(address) {
      (try? $0.adding(.certhash, $1.bytes)) ?? $0
    }
  }

  private func scheduleRotation() {
    loop.schedule(after: Limits.webTransportRotationCheck) { [weak self] in
      guard let self, webCertificates != nil else { return }
      rotateCertificates()
      scheduleRotation()
    }
  }

  /// Changes to the certificates of the present period. Open connections go on. After a failure the next call tries again.
  private func rotateCertificates() {
    let schedule = CertificateSchedule(identity)
    let period = schedule.period(at: loop.now.wall)
    guard period != webCertificates?.period,
      let next = try? WebTransportCertificates(schedule, period: period)
    else { return }
    webCertificates = next
    tellPeers()
    // Not from inside a TLS handshake.
    loop.schedule(after: .seconds(0)) { [weak self] in self?.onCertificateRotation?() }
  }
}
