internal import Base
internal import Codec
internal import Grpc
internal import GrpcMessages

/// One call of `grpc.health.v1.Health/Check`. It carries no credential. Belongs to the client's loop.
final class HealthCheck: GrpcClientHandler {
  private typealias Done = (HealthServingStatus?, GrpcStatus, GrpcClientCall) -> Void
  private let done: Done
  private var answer: HealthServingStatus?

  /// Tells `done` once whether the node serves. The call has no deadline: it ends with its connection.
  static func run(_ route: RelayRoute, on client: GrpcClient, _ done: @escaping (Bool) -> Void) {
    ask("", on: client) { answer, status, call in
      switch status {
      case .ok: done(answer == .serving)
      // A proxy at a named address may pass the channel service only.
      case .unimplemented, .unauthenticated, .permissionDenied:
        done(route.isNamed && call.reason != .httpPort)
      default: done(false)
      }
    }
  }

  /// Tells `done` once what the node says of itself.
  static func askFitness(on client: GrpcClient, _ done: @escaping (NodeFitness) -> Void) {
    ask("posthouse.entry", on: client) { answer, _, _ in
      done(answer == .serving ? .sound : answer == .notServing ? .isolated : .unknown)
    }
  }

  private static func ask(_ service: String, on client: GrpcClient, _ done: @escaping Done) {
    // Not `GrpcClient.ask`, whose retry could connect a client again after its close.
    let call = client.call(HealthService.check.path, HealthCheck(done))
    call.send(HealthCheckRequest(service: service).framed())
    call.halfClose()
  }

  private init(_ done: @escaping Done) { self.done = done }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    answer = (try? HealthCheckResponse(decoding: [UInt8](bytes)))?.status
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    done(answer, status, call)
  }
}
