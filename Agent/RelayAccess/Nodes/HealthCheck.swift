package import AgentBase
internal import Base
internal import ChannelMessages
internal import Codec
internal import GrpcMessages

/// The probes of a node. They have no deadline of their own.
enum HealthCheck {
  private static let quorumService: String = "posthouse.quorum"

  /// Calls `grpc.health.v1.Health/Check`, without a credential.
  @discardableResult
  static func run(
    on way: Way, mayBeFiltered: Bool, _ done: @escaping (ProbeVerdict) -> Void
  ) -> Cancellation {
    ask("", on: way) { answer, end in
      if end.status == .ok {
        return done(answer == .serving ? .passed : .unready)
      }
      // A proxy at a named address may pass only some services, or no gRPC at all.
      let isFiltered =
        [.unimplemented, .unauthenticated, .permissionDenied].contains(end.status)
        && end.reason != .httpPort
      done(mayBeFiltered && isFiltered ? .doubtful : .failed(end.wayError))
    }
  }

  /// Passes for any gRPC server: a registry need not have health checks.
  static func tryServer(on way: Way, _ done: @escaping (ProbeVerdict) -> Void) -> Cancellation {
    ask("", on: way) { _, end in
      if end.status == .ok || end.lacksMethod { return done(.passed) }
      done(end.blamesNode && end.reason != .wrongService ? .failed(end.wayError) : .doubtful)
    }
  }

  /// Tells `done` what the node says of itself; nil: it has not answered.
  static func askFitness(on way: Way, _ done: @escaping (NodeFitness?) -> Void) {
    func followUp(with service: String, ifServing fitness: NodeFitness) {
      _ = ask(service, on: way) { answer, _ in
        done(answer.map { $0 == .serving ? fitness : $0 == .notServing ? .isolated : .unknown })
      }
    }
    _ = ask(quorumService, on: way) { answer, end in
      if answer == .notServing { return followUp(with: "posthouse.lanes", ifServing: .regional) }
      // A node of 0.3.0 has only one judgement.
      if end.status == .notFound { return followUp(with: "posthouse.entry", ifServing: .sound) }
      done(answer.map { $0 == .serving ? .sound : .unknown })
    }
  }

  /// Passes if the node says that it has a quorum.
  static func tryQuorum(on way: Way, _ done: @escaping (ProbeVerdict) -> Void) -> Cancellation {
    ask(quorumService, on: way) { answer, _ in
      done(answer == .serving ? .passed : .failed(.noQuorum))
    }
  }

  /// Asks a node without a quorum whether it is cut off from a channel, a queue's log or a tenant; nil: it does not say.
  static func askIsCutOff(from name: String, on way: Way, _ done: @escaping (Bool?) -> Void)
    -> Cancellation
  {
    ask(quorumService + "/" + name, on: way) { answer, _ in
      done(answer == .serving ? false : answer == .notServing ? true : nil)
    }
  }

  /// Calls back if the node says that its list of nodes has another revision.
  static func whenOutdated(_ revision: String, on way: Way, _ work: @escaping () -> Void)
    -> Cancellation
  {
    ask("posthouse.relays/" + revision, on: way) { answer, _ in
      if answer == .notServing { work() }
    }
  }

  /// Passes if a node answers a session's PING. If the stream `staysOpen`, a proxy that buffers never lets it.
  static func trySession(
    on way: Way, metadata: [(String, String)], staysOpen: Bool,
    _ done: @escaping (ProbeVerdict) -> Void
  ) -> Cancellation {
    FirstAnswer.ask(
      QueueService.session.path, SessionFrame(kind: .ping).framed(), metadata: metadata,
      staysOpen: staysOpen, on: way
    ) { pong, end in
      let isOfNode = pong != nil || end.status == .ok || end.code != nil || end.lacksMethod
      done(isOfNode ? .passed : .failed(end.wayError))
    }
  }

  private static func ask(
    _ service: String, on way: Way, _ done: @escaping (HealthServingStatus?, RpcEnd) -> Void
  ) -> Cancellation {
    let request = HealthCheckRequest(service: service).framed()
    return FirstAnswer.ask(HealthService.check.path, request, on: way) { message, end in
      done(message.flatMap { try? HealthCheckResponse(decoding: $0) }?.status, end)
    }
  }
}

extension AgentError {
  static let noQuorum = AgentError(
    .transport, "unavailable", "the agent reaches no node that has a quorum")
}

extension RpcEnd {
  /// Takes the status of an answer that was no gRPC. A server that is busy, or whose node is down, has not refused the carrier.
  package func with(httpStatus: Int?) -> RpcEnd {
    var end = self
    if let httpStatus, httpStatus == 429 || httpStatus >= 500 { end.reason = nil }
    return end
  }

  /// Whether the node or the way to it is to blame.
  package var blamesNode: Bool {
    [.unavailable, .deadlineExceeded, .unknown, .internal, .unimplemented].contains(status)
  }

  /// Whether a gRPC server has answered that it has no such method.
  var lacksMethod: Bool { status == .unimplemented && reason == nil }

  /// The error of a probe. It says nothing of the agent's rights, whatever its status is.
  var wayError: AgentError {
    AgentError(.transport, "unavailable", error.text).because(error.reason)
  }
}
