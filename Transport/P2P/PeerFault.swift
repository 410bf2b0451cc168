/// Why a peer's bytes, or its connection, cannot be used.
public enum PeerFault: Error, Hashable, Sendable, CustomStringConvertible {
  case badKey, badPeerID, badAddress
  /// A message that breaks its format; the text names the protocol.
  case malformed(String)
  /// The peer sends more of something than it may.
  case tooMuch(String)
  /// The bytes of a handshake or of a secured connection are not what the other side made.
  case notGenuine
  /// Another peer answers than the one that was called.
  case wrongPeer(PeerID)
  /// The two sides have no protocol in common; the text says for what.
  case nothingInCommon(String)
  /// A WebTransport listener does not list every certificate hash of the dialled address.
  case unconfirmedCertificate
  case silent
  case goneAway

  public var description: String {
    switch self {
    case .badKey: "the public key is of no kind that libp2p has"
    case .badPeerID: "the text or bytes are no peer id"
    case .badAddress: "the text or bytes are no multiaddr"
    case .malformed(let name): "the peer breaks the format of \(name)"
    case .tooMuch(let name): "the peer sends too many or too long \(name)"
    case .notGenuine: "the connection was changed on its way, or its peer does not own its key"
    case .wrongPeer(let id): "peer \(id) answers in place of the one that was called"
    case .nothingInCommon(let name): "the peer offers no \(name) that is known here"
    case .unconfirmedCertificate: "the peer does not confirm every certhash of the address"
    case .silent: "the peer does not answer"
    case .goneAway: "the peer accepts no more streams"
    }
  }
}
