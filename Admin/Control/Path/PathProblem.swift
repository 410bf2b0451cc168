/// The names of the findings of `posthouse path`. Scripts rely on the raw values.
enum PathProblem: String, Sendable, CaseIterable {
  case unreachable
  case portWithoutTls = "port_without_tls"
  case portRequiresTls = "port_wants_tls"
  case tlsFailed = "tls_failed"
  case noTls13 = "no_tls13"
  case certificateName = "certificate_name"
  case certificateExpired = "certificate_expired"
  case certificateNotYetValid = "certificate_not_yet_valid"
  case certificateUntrusted = "certificate_untrusted"
  case noHttp2 = "no_http2"
  case noHttp2ToNode = "no_http2_to_node"
  case noNode = "no_node"
  case wrongPort = "wrong_port"
  case notRouted = "not_routed"
  case credentialRefused = "credential_refused"
  case nodeUnavailable = "node_unavailable"
  case buffering
  case headersHeld = "headers_held"
  case bodyLimit = "body_limit"
  case slowUpload = "slow_upload"
  case idleCut = "idle_cut"
  case noGrpc = "no_grpc"
  case noWebSocket = "no_websocket"
  case agentFailed = "agent_failed"

  /// A warning leaves the exit code at 0.
  var isWarning: Bool { self == .noTls13 || self == .slowUpload || self == .noWebSocket }

  /// The remedy in words that hold for any proxy.
  var advice: String {
    switch self {
    case .unreachable: "Check host and port, that the proxy runs, and the firewalls on the way."
    case .portWithoutTls: "Use http:// for this port, or switch TLS on at the listener."
    case .portRequiresTls: "Use https:// for this port."
    case .tlsFailed:
      "Offer TLS 1.2 or 1.3 for this host name, and demand no client certificate. "
        + "If the proxy passes TLS through, check the node behind it."
    case .noTls13: "Allow TLS 1.3, the only version that SLIM apps speak."
    case .certificateName:
      "Install a certificate that lists this host, or give agents a name that the certificate lists."
    case .certificateExpired: "Renew the certificate and its chain, then reload the proxy."
    case .certificateNotYetValid: "Check the clocks of this machine and of the issuer."
    case .certificateUntrusted:
      "Serve the intermediate certificates too. For a private CA, pass --ca FILE."
    case .noHttp2: "Switch HTTP/2 on at the listener: gRPC needs it on both sides of a proxy."
    case .noHttp2ToNode: "Make the proxy speak HTTP/2 to the node's gRPC port."
    case .noNode:
      "Run `posthouse status` on the node, and compare its addresses with the proxy's backend."
    case .wrongPort:
      "URL must lead to the node's gRPC port (setting grpc), --api to its HTTP port (setting http)."
    case .notRouted: "Route every path of this host to the node, without sign-in or redirect."
    case .credentialRefused:
      "Use a valid key or a fresh token with the scope `channels`, "
        + "and let the proxy pass the authorization header on."
    case .nodeUnavailable: "Run `posthouse check` on the node, then test the path again."
    case .buffering: "Switch buffering off: the request and the response of a stream never end."
    case .headersHeld: "Let response headers pass at once: SLIM apps wait for them before sending."
    case .bodyLimit: "Lift the proxy's limit on request bodies; the node has limits of its own."
    case .noGrpc:
      "Set edge on the node, and pass all requests to that port over HTTP/2. "
        + "If gRPC has an address of its own, give that as URL and this one as --api."
    case .noWebSocket:
      "Or pass WebSocket upgrades to the node's edge or HTTP port: agents then make calls and use channels without HTTP/2."
    case .agentFailed:
      "An agent with this URL fails in the same way. The URL must lead to the node's edge listener, over HTTP/2 or WebSocket."
    case .slowUpload: "Test again with a longer --timeout."
    case .idleCut: "Raise the proxy's time limits: a Skytale agent does not reconnect by itself."
    }
  }
}
