import Accounts
import ChannelMessages
package import Grpc
import NodeCore

extension CatalogueApi {
  /// Serves `CatalogueService`. A hot restart registers it before the catalogue exists, so `find` runs for each call.
  package static func register(
    on server: GrpcServer, trusted: Bool, find: @escaping @Sendable () -> CatalogueApi?
  ) {
    // A query within `SearchLimits` has less than 56 KiB.
    let limits = GrpcLimits(messageBytes: 64 << 10)
    let absent = Fault(.unavailable, "the catalogue is served only by a running node")
    server.registerUnary(CatalogueService.search.path, limits: limits) { call, bytes, reply in
      guard let api = find() else { return reply(.failure(absent)) }
      api.search(
        { () throws(Fault) in try CatalogueQuery(request: bytes) },
        by: Presented(from: call.peer, isTrusted: trusted, field: call.metadata(_:)), on: call.loop,
        encode: { $0.encoded() }, reply)
    }
    server.registerUnary(CatalogueService.describe.path, limits: limits) { call, bytes, reply in
      guard let api = find() else { return reply(.failure(absent)) }
      api.describe(
        { () throws(Fault) in try CatalogueLookup(request: bytes).name },
        by: Presented(from: call.peer, isTrusted: trusted, field: call.metadata(_:)), on: call.loop,
        encode: { $0.encoded() }, reply)
    }
  }
}
