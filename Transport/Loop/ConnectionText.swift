/// The words for the end of a connection, which are the same on every host.
package enum ConnectionText {
  package static let closedByPeer: String = "closed by the peer"
  package static let lost: String = "connection lost"
  package static let handshakeTimeout: String = "TLS: the handshake timed out"
  package static let notTls: String = "the peer does not speak TLS on this port"

  /// `namesServer`: the reader may have the wrong address.
  package static func endInHandshake(namesServer: Bool) -> String {
    let hint: String = namesServer ? "; it may not speak TLS on this port" : ""
    return "the peer closed the connection during the handshake" + hint
  }
}
