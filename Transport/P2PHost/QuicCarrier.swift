internal import P2P
internal import Quic

/// Carries a connection to a peer over QUIC.
class QuicCarrier: QuicDriver, LinkCarrier {
  let link: PeerLink
  let streams: QuicStreams
  private let expected: PeerID?
  private(set) var isClosed = false

  init(_ link: PeerLink, _ streams: QuicStreams, expecting peer: PeerID?) {
    self.link = link
    self.streams = streams
    expected = peer
    super.init()
    link.carrier = self
  }

  /// What is written is sent at the end of the loop's turn as it is.
  func markDirty() {}

  func close(_ reason: String) {
    if isClosed { return }
    isClosed = true
    connection?.close(reason)
    link.receiveClosed(reason)
  }

  override func objection(to certificate: PeerCertificate) -> String? {
    guard let bytes = certificate.value(ofExtension: CertificateProof.identifier),
      let proof = try? CertificateProof(bytes: bytes),
      proof.proves(publicKey: certificate.publicKey)
    else { return PeerFault.notGenuine.description }
    let peer = PeerID(proof.key)
    if let expected, expected != peer { return PeerFault.wrongPeer(peer).description }
    streams.peer = peer
    return nil
  }

  override func receive(_ events: [QuicEvent]) {
    if let connection { for case .ready in events { link.receiveOpened(from: connection.peer) } }
    deliver(events)
  }

  /// Passes on the events of an authenticated connection, or its end.
  final func deliver(_ events: [QuicEvent]) {
    streams.connection = connection
    var pendingEvents: [PeerConnection.Event] = []
    for event in events {
      if case .closed(let reason) = event {
        link.receive(pendingEvents)
        if !isClosed {
          isClosed = true
          link.receiveClosed(reason)
        }
        return
      }
      streams.receive(event, &pendingEvents)
    }
    link.receive(pendingEvents)
  }
}
