package import AgentBase
internal import Base
internal import ChannelMessages
internal import Codec
internal import GrpcMessages

/// The probes of a node. They have no deadline of their own.
enum HealthCheck {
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

  /// Tells `done` what the node says of itself.
  static func askFitness(on way: Way, _ done: @escaping (NodeFitness) -> Void) {
    _ = ask("posthouse.entry", on: way) { answer, _ in
      done(answer == .serving ? .sound : answer == .notServing ? .isolated : .unknown)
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
