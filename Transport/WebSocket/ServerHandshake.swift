internal import Base
internal import Http
internal import WebSocketWire

/// The server's side of the opening handshake (RFC 6455 section 4.2).
struct ServerHandshake {
  let request: HttpRequest

  private var key: String { request.header("sec-websocket-key") ?? "" }

  /// The answer that opens the socket.
  var acceptance: String {
    """
    HTTP/1.1 101 Switching Protocols\r
    Upgrade: websocket\r
    Connection: Upgrade\r
    Sec-WebSocket-Accept: \(ClientHandshake.proof(of: key))\r
    Sec-WebSocket-Protocol: \(CallEnvelope.subprotocol)\r
    \r

    """
  }

  /// Returns the answer to a request that opens no socket; nil for one that does.
  func refusal(origins: WebSocketAcceptor.Origins) -> HttpResponse? {
    guard request.method == "GET" else {
      return Self.refusal(405, "only GET is served here", [("allow", "GET")])
    }
    guard lists("upgrade", "websocket"), lists("connection", "upgrade"),
      lists("sec-websocket-version", "13")
    else {
      return Self.refusal(
        426,
        "this path requires WebSocket version 13; a proxy must pass the headers Upgrade and Connection",
        [("upgrade", "websocket"), ("sec-websocket-version", "13")])
    }
    guard StandardBase64.decode(key)?.count == 16 else {
      return Self.refusal(400, "Sec-WebSocket-Key must be 16 bytes in base64")
    }
    guard lists("sec-websocket-protocol", CallEnvelope.subprotocol) else {
      return Self.refusal(400, "the client must offer the subprotocol \(CallEnvelope.subprotocol)")
    }
    // A comparison with `Host` would admit a page that has pointed its own name at this node (DNS rebinding).
    if origins == .loopback, let origin = request.header("origin"),
      !["localhost", "127.0.0.1", "::1"].contains(WebAddress(origin)?.host ?? "")
    {
      return .refusal(
        403, code: "forbidden", "a node without authentication accepts only pages from localhost")
    }
    return nil
  }

  private func lists(_ name: String, _ token: String) -> Bool {
    request.headers.contains { field in
      field.name == name
        && field.value.lowercased().split { ", \t".contains($0) }.contains(token[...])
    }
  }

  private static func refusal(_ status: Int, _ text: String, _ headers: [(String, String)] = [])
    -> HttpResponse
  {
    var response: HttpResponse = .refusal(status, code: "bad_request", text)
    response.headers += headers
    return response
  }
}
