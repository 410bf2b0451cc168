internal import Base

extension PathDiagnosis {
  /// Judges the opening of a stream, given that a unary call passes.
  mutating func judge(_ stream: StreamObservation) {
    let probe = stream.kind.rawValue
    let reply = stream.reply
    if reply.hasMessage, stream.lackedHeaders {
      find(probe, .headersHeld, "\(proxyName) buffers response headers until the first message")
    } else if reply.hasMessage {
      add(probe, .ok, stream.kind.success)
    } else if reply.nodeFault == .unauthorized, !seen.hasToken {
      add(probe, .skipped, "reaches the node, which requires a credential (--key-file)")
    } else if let fault = reply.nodeFault {
      let isRefused = ExitCode(fault) == .refused && fault != .rateLimited
      find(
        probe, isRefused ? .credentialRefused : .nodeUnavailable,
        "the node refuses the stream (\(reply.summary))")
    } else if reply.grpcStatus == .unimplemented {
      find(probe, .wrongPort, "the gRPC server here has no such stream (\(reply.summary))")
    } else if reply.ending == nil || reply.status == 408 || reply.status == 504 {
      find(
        probe, .buffering,
        "\(proxyName) buffers: a finished call passes, an open stream does not (\(reply.summary))")
    } else {
      find(probe, .notRouted, "\(proxyName) does not pass the stream (\(reply.summary))")
    }
  }

  /// Judges the idle wait; streams with the same fate share a line.
  mutating func judgeIdle() {
    var groups: [(fate: IdleFate, kinds: [String])] = []
    let hasDead = seen.streams.contains { if case .dead = $0.idle { true } else { false } }
    for stream in seen.streams {
      // A follower cannot be woken, so its survival means nothing where connections vanish.
      if hasDead, stream.kind == .follow, case .survived = stream.idle { continue }
      guard let fate = stream.idle.map(fate) else { continue }
      if let at = groups.firstIndex(where: { $0.fate.text == fate.text }) {
        groups[at].kinds.append(stream.kind.rawValue)
      } else {
        groups.append((fate, [stream.kind.rawValue]))
      }
    }
    if groups.isEmpty { add("idle", .skipped, "no stream was left idle") }
    groups.sort { ($0.fate.after?.nanoseconds ?? .max) < ($1.fate.after?.nanoseconds ?? .max) }
    for (fate, kinds) in groups {
      let text = "\(fate.text) (\(Shown.list(kinds)))"
      if let problem = fate.problem {
        find("idle", problem, text, after: fate.after)
      } else {
        add("idle", .ok, text)
      }
    }
  }

  private typealias IdleFate = (problem: PathProblem?, text: String, after: Interval?)

  private func fate(_ idle: StreamObservation.Idle) -> IdleFate {
    func rounded(_ time: Interval) -> String {
      "\((time.nanoseconds + 500_000_000) / 1_000_000_000) s"
    }
    switch idle {
    case .survived(let time): return (nil, "open after \(rounded(time)) of silence", nil)
    case _ where wasInterrupted:
      return (
        .nodeUnavailable, "the node closed a stream or went out of reach during the wait", nil
      )
    case .dead(let time):
      let text = "a firewall or balancer silently drops idle connections within"
      return (.idleCut, "\(text) \(rounded(time))", nil)
    case .ended(let reply):
      var manner = "ending the HTTP/2 stream"
      if case .closed = reply.ending { manner = "closing the connection" }
      return (
        .idleCut, "\(proxyName) cuts idle streams after \(rounded(reply.silence)) by \(manner)",
        reply.silence
      )
    }
  }

  /// The loss of idle streams has another cause than a time limit.
  private var wasInterrupted: Bool {
    seen.callAfterIdle?.isGrpcSuccess == false
      || seen.streams.contains {
        if case .ended(let reply) = $0.idle { reply.nodeFault != nil } else { false }
      }
  }
}

extension StreamObservation.Kind {
  fileprivate var success: String {
    switch self {
    case .follow: "a stream from the node delivers while it is open"
    case .duplex: "a two-way stream passes headers and messages"
    case .publish: "a ChannelService publisher is answered"
    case .slim: "a SLIM link is negotiated"
    }
  }
}
