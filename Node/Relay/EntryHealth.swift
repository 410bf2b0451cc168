import DataPlane
import Grpc
import GrpcMessages
import NodeCore
import Operations

/// Answers gRPC health checks. The service `posthouse.entry` has the node's `EntryFitness` at the time of the question.
enum EntryHealth {
  private static let service = "posthouse.entry"

  static func register(_ health: HealthServer, of node: any OperatedNode, on server: GrpcServer) {
    health.register(on: server)
    server.registerUnary(HealthService.check, HealthCheckRequest.self, HealthCheckResponse.self) {
      [unowned node] _, request, reply in
      let found = request.service == service ? status(of: node) : health.status(of: request.service)
      guard let found else {
        return reply(.failure(Fault(.notFound, "no service \(request.service)")))
      }
      reply(.success(HealthCheckResponse(status: found)))
    }
  }

  private static func status(of node: any OperatedNode) -> HealthServingStatus {
    switch node.entryFitness {
    case .sound: .serving
    case .isolated: .notServing
    case .unknown: .unknown
    }
  }
}
