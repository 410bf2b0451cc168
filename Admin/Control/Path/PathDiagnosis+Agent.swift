internal import Base

// Whether `Agent` works with the address as its only URL.
extension PathDiagnosis {
  /// No finding keeps an agent from its first call. After any other one, the agent would only repeat it.
  var allowsTrial: Bool {
    findings.allSatisfy { $0.isWarning || [.idleCut, .headersHeld, .noGrpc].contains($0.problem) }
  }

  mutating func judgeApiBesideGrpc() {
    guard seen.role == .either else { return }
    guard seen.isCombined else {
      return add(
        "http", .skipped,
        "the HTTP API is not here, so this cannot be an agent's URL; give that as --api")
    }
    add("http", .ok, "the HTTP API answers at the same address")
    judgeToken()
    if let reply = seen.queue,
      !reply.isGrpc || reply.grpcStatus == .unimplemented && reply.nodeFault == nil
    {
      find("queue", .notRouted, "\(proxyName) does not pass calls of skills (\(reply.summary))")
    }
  }

  /// Judges an address with only the HTTP API. A node's own port tells agents of its gRPC port, and a proxy's port mostly cannot.
  mutating func judgeMissingGrpc() {
    let hasFoundGrpc = seen.trial.dropFirst().contains {
      if case .passed = $0.outcome { true } else { false }
    }
    // Where WebSocket passes, the agent's success says nothing about gRPC.
    if proxies.isEmpty || hasFoundGrpc && seen.webSocket != .passed {
      add("grpc", .skipped, "this is the HTTP API; to test streams, give the gRPC address as URL")
    } else {
      find(
        "grpc", .noGrpc,
        "\(proxyName) passes the HTTP API, but not gRPC over HTTP/2")
    }
  }

  mutating func judgeTrial() {
    if seen.trial.isEmpty, seen.role != .api, allowsTrial {
      add("call", .skipped, "requires an agent that can sign in (--credential-file or an API key)")
    }
    for (name, outcome) in seen.trial {
      switch outcome {
      case .passed(let text): add(name, .ok, text)
      case .skipped(let text): add(name, .skipped, text)
      case .refused(let text): find(name, .credentialRefused, text)
      case .failed(let text): find(name, .agentFailed, text)
      }
    }
  }
}
