internal import Http
internal import Loop
internal import RelayAccess

/// Saves a TLS handshake where the token API and the node have one address: the agent's first calls take over the connection on
/// which it has just signed in. To a server or a proxy, those are further streams of HTTP/2 to the same origin.
/// SAFETY: touched on the agent's loop only.
final class SignInConnection: @unchecked Sendable {
  /// The client that has had the latest answer of a token API.
  private weak var holder: Http2Requests?

  private struct Dialer: HttpDialer {
    let signIn: SignInConnection
    let dial: DialSettings

    func dial(_: Endpoint, on loop: EventLoop, owner: HttpOwner, settings _: HttpSettings)
      throws(SocketError) -> HttpSession
    {
      if let session = signIn.holder?.handOver(to: owner, dialling: dial) { return session }
      return try dial.connectHttp2(on: loop, owner: owner)
    }
  }

  /// Returns a dialer for HTTP/2, which makes a connection of its own if it cannot have this one; nil: the place has no TLS.
  func dialer(for dial: DialSettings) -> (any HttpDialer)? {
    dial.place.isSecure ? Dialer(signIn: self, dial: dial) : nil
  }

  func makeRequestClient(for dial: DialSettings, on loop: EventLoop) -> Http2Requests {
    Http2Requests(dial, on: loop) { [self] in holder = $0 }
  }
}
