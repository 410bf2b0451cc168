internal import Base
internal import Codec
internal import Grpc
internal import GrpcMessages

/// One call of `grpc.health.v1.Health/Check`. It carries no credential. Belongs to the client's loop.
final class HealthCheck: GrpcClientHandler {
  private let isNamed: Bool
  private let done: (Bool) -> Void
  private var isServing = false

  /// Tells `done` once whether the node serves. The call has no deadline: it ends with its connection.
  static func run(_ route: RelayRoute, on client: GrpcClient, _ done: @escaping (Bool) -> Void) {
    let check = HealthCheck(isNamed: route.isNamed, done)
    // Not `ask`, whose retry could connect a client again after its close.
    let call = client.call(HealthService.check.path, check)
    call.send(HealthCheckRequest().framed())
    call.halfClose()
  }

  private init(isNamed: Bool, _ done: @escaping (Bool) -> Void) {
    self.isNamed = isNamed
    self.done = done
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    isServing = (try? HealthCheckResponse(decoding: [UInt8](bytes)))?.status == .serving
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    switch status {
    case .ok: done(isServing)
    // A proxy at a named address may pass the channel service only.
    case .unimplemented, .unauthenticated, .permissionDenied: done(isNamed)
    default: done(false)
    }
  }
}
