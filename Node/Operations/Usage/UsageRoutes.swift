import Accounts
import Activity
import AdminMessages
import DataPlane
import Digest
package import Grpc
import Http
import HttpApi
import Json
import NodeCore
import Token

/// Shows a tenant, or a guest from a peer cluster, its usage by skill and caller: over HTTP and over gRPC.
package struct UsageRoutes: Sendable {
  private unowned let node: any OperatedNode
  private let budget: Guarded<InspectionBudget> = Guarded(InspectionBudget())
  private var home: EventLoop { node.loops[0] }

  package init(node: any OperatedNode) { self.node = node }

  package func register(on server: GrpcServer) {
    server.register(InspectionService.getCallUsage, limits: GrpcLimits(messageBytes: 4 << 10)) {
      _ in
      unaryCall { call, bytes, reply in
        read(
          Result { () throws(Fault) in try AdminCallUsageQuery(request: bytes) },
          by: Presented(from: call.peer, field: call.metadata(_:))
        ) { reply($0.map { $0.encoded() }) }
      }
    }
  }

  /// Serves `GET /v1/usage/calls`. `reply` gets JSON on `loop`.
  func answer(
    _ request: HttpRequest, on loop: EventLoop, _ reply: @escaping (Result<[UInt8], Fault>) -> Void
  ) {
    let query: Result<AdminCallUsageQuery, Fault> = Result { () throws(Fault) in
      let given: ApiQuery = try ApiQuery(request.query)
      return try AdminCallUsageQuery(
        fromDay: given.day("from"), toDay: given.day("to"), skill: given["skill"] ?? "",
        callerTenant: given["caller"] ?? "", after: given["after"] ?? "")
    }
    let respond: LoopBound<(Result<[UInt8], Fault>) -> Void> = LoopBound(reply, on: loop)
    read(query, by: Presented(from: request.peer, field: request.header)) { result in
      let body: Result<[UInt8], Fault> = result.map { page in
        let rows: JsonValue = .array(page.rows.map { $0.json() })
        return JsonValue.object([("usage", rows), ("next", .string(page.next))]).bytes
      }
      loop.post { respond.value(body) }
    }
  }

  private func read(
    _ query: Result<AdminCallUsageQuery, Fault>, by caller: Presented,
    _ reply: @escaping CallUsageStore.Reply
  ) {
    home.post {
      let gate: RequestGate = RequestGate(tokenHost: node.tokenHost, shard: node.shards[0])
      gate.identify(caller) { identified in
        do throws(Fault) {
          guard let holder = try identified.get() else {
            throw Fault(.unauthorized, "usage requires a tenant's key, also under --auth open")
          }
          let scope: UsageScope = try UsageScope(holder)
          let own: AdminCallUsageQuery = try scope.narrow(query.get())
          home.schedule(after: try delay(of: own)) {
            node.tokenHost.callUsage.read(own) { reply($0.map(scope.visiblePart)) }
          }
        } catch {
          gate.noteRefusal(of: caller, error)
          reply(.failure(error))
        }
      }
    }
  }

  /// Charges the account's budget, and returns the time until the request's turn.
  private func delay(of query: AdminCallUsageQuery) throws(Fault) -> Interval {
    var delay: Interval?
    budget.change {
      delay = $0.delayContinuation(for: TenantID(org: query.account), at: home.now.monotonic)
    }
    guard let delay else { throw Fault(.rateLimited, "\(query.account) reads its usage too often") }
    return delay
  }
}
