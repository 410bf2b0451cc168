import ControlPlane
import DataPlane
import Grpc
import GrpcMessages
import NodeCore
import Operations

/// Answers gRPC health checks. Some services have the node's `EntryFitness` at the time of the question
/// (docs/specification/nodes.md).
enum EntryHealth {
  private static let namePrefix: String = "posthouse.quorum/"
  private static let revisionPrefix: String = "posthouse.relays/"

  static func register(_ health: HealthServer, of node: any OperatedNode, on server: GrpcServer) {
    health.register(on: server)
    server.registerUnary(HealthService.check, HealthCheckRequest.self, HealthCheckResponse.self) {
      [unowned node] _, request, reply in
      let found = status(of: request.service, at: node) ?? health.status(of: request.service)
      guard let found else {
        return reply(.failure(Fault(.notFound, "no service \(request.service)")))
      }
      reply(.success(HealthCheckResponse(status: found)))
    }
  }

  /// Returns nil for any other service.
  private static func status(of service: String, at node: any OperatedNode) -> HealthServingStatus?
  {
    switch service {
    case "posthouse.quorum": return status(of: node, servesIfRegional: false)
    case "posthouse.lanes": return status(of: node, servesIfRegional: true)
    // An agent of 0.3.0 uses one node for everything, and no other region could serve a bound tenant.
    case "posthouse.entry": return status(of: node, servesIfRegional: node.hasBoundTenants)
    case _ where service.hasPrefix(revisionPrefix):
      // While the node starts, another thread may be setting `cluster`.
      guard node.readiness.isServing, let cluster = node.cluster else { return .unknown }
      return service == revisionPrefix + cluster.standing.value.addressRevision
        ? .serving : .notServing
    default:
      guard service.hasPrefix(namePrefix) else { return nil }
      guard status(of: node, servesIfRegional: false) == .notServing else { return .unknown }
      return node.canCommit(to: String(service.dropFirst(namePrefix.count)))
        ? .serving : .notServing
    }
  }

  private static func status(of node: any OperatedNode, servesIfRegional: @autoclosure () -> Bool)
    -> HealthServingStatus
  {
    switch node.entryFitness {
    case .sound: .serving
    case .regional: servesIfRegional() ? .serving : .notServing
    case .isolated: .notServing
    case .unknown: .unknown
    }
  }
}
