internal import Base
internal import Http3
internal import P2P
internal import Quic

/// Carries a connection to a peer over WebTransport: establishes the session, runs Noise on its first stream, and passes all
/// further streams on as those of QUIC.
final class WebTransportCarrier: QuicCarrier {
  private let role: WebTransportSession.Role
  private let hashes: [CertificateHash]
  private var handshake: WebTransportHandshake
  private var handshakeStream: Int64?
  /// Events of other streams that arrive before the peer is authenticated, and their bytes.
  private var early: [QuicEvent] = []
  private var earlyBytes = 0

  /// `hashes`: see `WebTransportHandshake`.
  init(
    _ link: PeerLink, _ streams: QuicStreams, _ role: WebTransportSession.Role,
    _ start: PeerConnection.Start, hashes: [CertificateHash]
  ) {
    self.role = role
    self.hashes = hashes
    handshake = WebTransportHandshake(start, hashes: hashes)
    super.init(link, streams, expecting: start.expected)
  }

  /// Applies the rules of `serverCertificateHashes` in the W3C's WebTransport. Only a dialer sees a certificate.
  override func objection(to certificate: PeerCertificate) -> String? {
    if !hashes.contains(CertificateHash(der: certificate.der)) {
      return "the peer's certificate matches no certhash of the address"
    }
    if certificate.validitySeconds > CertificateSchedule.validitySeconds {
      return "the peer's certificate is valid for more than 14 days"
    }
    return certificate.isRsa ? "the peer's certificate has an RSA key" : nil
  }

  override func receive(_ events: [QuicEvent]) {
    guard let connection else { return }
    let session = streams.session ?? WebTransportSession(on: connection, role)
    streams.session = session
    for case .ready in events { link.receiveOpened(from: connection.peer) }
    var passed: [QuicEvent] = []
    for event in session.receive(events) {
      if case .closed = event { return deliver(passed + [event]) }
      if isClosed { return }
      do throws(PeerFault) {
        try receive(event, session, &passed)
      } catch {
        return close(error.description)
      }
    }
    deliver(passed)
  }

  private func receive(
    _ event: QuicEvent, _ session: WebTransportSession, _ passed: inout [QuicEvent]
  ) throws(PeerFault) {
    switch event {
    case .ready:
      guard case .client = role else { return }
      guard let id = try? session.openStream() else { throw .goneAway }
      handshakeStream = id
      send(try handshake.begin(), on: id)
    case .opened(let id) where handshakeStream == nil: handshakeStream = id
    case .bytes(let id, let bytes) where id == handshakeStream:
      connection?.consume(bytes.count, of: id)
      if streams.peer != nil { return }
      send(try handshake.receive(bytes), on: id)
      guard let peer = handshake.peer else { return }
      connection?.finish(id)
      streams.peer = peer
      passed += [.ready] + early
      early = []
    case .ended(handshakeStream), .reset(handshakeStream, _), .over(handshakeStream):
      if streams.peer == nil { throw .malformed("Noise") }
    default:
      if streams.peer != nil { return passed.append(event) }
      if case .bytes(_, let bytes) = event { earlyBytes += bytes.count }
      early.append(event)
      guard early.count <= Limits.webTransportEarlyEvents,
        earlyBytes <= Limits.webTransportEarlyBytes
      else { throw .tooMuch("messages before its handshake ends") }
    }
  }

  private func send(_ bytes: [UInt8], on id: Int64) {
    if !bytes.isEmpty { unsafe bytes.withUnsafeBytes { unsafe connection?.append($0, to: id) } }
  }
}
