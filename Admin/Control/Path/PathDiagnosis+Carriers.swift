// Which of HTTP/2 and WebSocket carries an agent's calls and channels.
extension PathDiagnosis {
  /// The raw values are those of `POSTHOUSE_CARRIER`.
  enum Carrier: String { case http2, websocket }

  /// The carriers that work at the address, in the order in which agents prefer them.
  var carriers: [Carrier] {
    let passesHttp2: Bool =
      seen.call?.isGrpcSuccess == true
      && !findings.contains { [.buffering, .notRouted].contains($0.problem) }
    return (passesHttp2 ? [.http2] : []) + (seen.webSocket == .passed ? [.websocket] : [])
  }

  /// Whether an agent gets around the problem by falling back to WebSocket.
  func isBypassed(_ problem: PathProblem) -> Bool {
    seen.webSocket == .passed && problem.stopsOnlyHttp2
  }

  mutating func judgeCarriers() {
    switch seen.webSocket {
    case nil: return
    case .passed: add("websocket", .ok, "a call passes over WebSocket")
    case .failed(let reason) where findings.contains(where: \.problem.stopsOnlyHttp2):
      find("websocket", .noWebSocket, reason)
    case .failed(let reason):
      add("websocket", .warning, "no fallback for agents without HTTP/2 (\(reason))")
    }
    guard seen.role == .either else { return }
    switch carriers.first {
    case .http2: add("carrier", .ok, "calls and channels use HTTP/2")
    case .websocket:
      add(
        "carrier", .ok,
        "calls and channels can use WebSocket here; gRPC clients and SDKs up to 0.3.0 cannot")
    case nil: break
    }
  }
}

extension PathProblem {
  fileprivate var stopsOnlyHttp2: Bool {
    [.noGrpc, .noHttp2, .noHttp2ToNode, .buffering].contains(self)
  }
}
