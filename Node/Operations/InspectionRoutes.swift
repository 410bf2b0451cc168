import Accounts
import Activity
import AdminMessages
import DataPlane
import Digest
package import Grpc
import Http
import Json
import NodeCore
import Token

/// Binds `posthouse.v1.InspectionService` to a server: a tenant gets the operator's answers, within its `InspectionScope`.
package struct InspectionRoutes: Sendable {
  private typealias Reply = QueueAdmin.Reply

  private unowned let node: any OperatedNode
  private let budget = Guarded(InspectionBudget())
  private var home: EventLoop { node.loops[0] }

  package init(node: any OperatedNode) { self.node = node }

  package func register(on server: GrpcServer) {
    route(server, InspectionService.listQueues, list, isContinuation: { !$0.after.isEmpty })
    route(server, InspectionService.getQueue, get)
    route(server, InspectionService.getQueueActivity, activity)
    route(server, InspectionService.findCall, find)
    route(
      server, InspectionService.changeQueue, change, ownedSkill: { $0.name },
      isContinuation: { $0.change == FollowedChange.verb })
  }

  // MARK: methods, on loop 0

  private func list(
    _ request: AdminListQueuesRequest, _ scope: InspectionScope,
    _ reply: @escaping Reply<AdminListQueuesResponse>
  ) throws(Fault) {
    var own: AdminListQueuesRequest = request
    own.prefix = try scope.narrow(prefix: request.prefix)
    page(own, scope, reply)
  }

  /// A page's cursor is a name, so it must be in the scope too. Pages without such a name are skipped.
  private func page(
    _ request: AdminListQueuesRequest, missing: [AdminMissingNode] = [], _ scope: InspectionScope,
    _ reply: @escaping Reply<AdminListQueuesResponse>
  ) {
    QueueAdmin(node: node).list(request, home) { result in
      guard case .success(var found) = result else { return reply(result) }
      found.queues.removeAll { !scope.contains($0.name) }
      found.missing += missing.filter { !found.missing.contains($0) }
      if found.next.isEmpty { return reply(.success(found)) }
      guard let last = found.queues.last else {
        var next: AdminListQueuesRequest = request
        next.after = found.next
        return pace(scope, isContinuation: true) { [found] refusal in
          if let refusal { return reply(.failure(refusal)) }
          page(next, missing: found.missing, scope, reply)
        }
      }
      found.next = last.name
      reply(.success(found))
    }
  }

  private func get(
    _ request: AdminGetQueueRequest, _ scope: InspectionScope, _ reply: @escaping Reply<AdminQueue>
  ) throws(Fault) {
    try scope.require(request.name)
    QueueAdmin(node: node).get(request, home) { result in
      guard let fault = result.fault, fault.code == .unavailable else { return reply(result) }
      // An agent would take this error for an outage of the node that it has asked, and repeat its request.
      let owner = AdminMissingNode(why: "\(fault)", code: fault.code.rawValue)
      reply(.success(AdminQueue(name: request.name, missing: [owner])))
    }
  }

  private func activity(
    _ request: AdminGetQueueActivityRequest, _ scope: InspectionScope,
    _ reply: @escaping Reply<AdminGetQueueActivityResponse>
  ) throws(Fault) {
    try scope.require(request.name)
    QueueInspector(node: node).activity(request, home, reply)
  }

  private func find(
    _ request: AdminFindCallRequest, _ scope: InspectionScope,
    _ reply: @escaping Reply<AdminFindCallResponse>
  ) throws(Fault) {
    let own = AdminFindCallRequest(id: request.id, prefix: try scope.narrow(prefix: request.prefix))
    QueueInspector(node: node).find(own, home) { result in
      guard case .success(var found) = result else { return reply(result) }
      found.calls.removeAll { !scope.contains($0.queue) }
      reply(.success(found))
    }
  }

  private func change(
    _ request: AdminChangeQueueRequest, _ scope: InspectionScope,
    _ reply: @escaping Reply<AdminChangeQueueResponse>
  ) throws(Fault) {
    try scope.require(request.name)
    QueueChanges(node: node, actor: scope.actor).change(request, home, reply)
  }

  /// Serves `DELETE /v1/skills/{tenant}/{skill}/calls/{id}`. `reply` gets JSON.
  func erase(
    call id: String, of skill: String, _ http: HttpRequest,
    _ reply: @escaping (Result<[UInt8], Fault>) -> Void
  ) {
    let caller: Presented = Presented(from: http.peer, field: http.header(_:))
    let gate: RequestGate = RequestGate(tokenHost: node.tokenHost, shard: node.shards[0])
    let request: AdminChangeQueueRequest = AdminChangeQueueRequest(
      name: skill, change: QueueChangeKind.erase.rawValue, id: id)
    let answer: LoopBound<(Result<[UInt8], Fault>) -> Void> = LoopBound(reply, on: home)
    gate.identify(caller, owning: skill) { holder in
      admit(holder, isContinuation: false) { admitted in
        do throws(Fault) {
          try change(request, admitted.get().asking(from: caller.peer)) {
            answer.value($0.flatMap(Self.json(ofErasure:)))
          }
        } catch {
          gate.noteRefusal(of: caller, error)
          reply(.failure(error))
        }
      }
    }
  }

  private static func json(ofErasure answer: AdminChangeQueueResponse) -> Result<[UInt8], Fault> {
    if let missing = answer.missing.first {
      return .failure(Fault(.unavailable, "the call may not be erased in \(missing.why)"))
    }
    return .success(JsonValue.object([("erased", .bool(answer.calls > 0))]).bytes)
  }

  // MARK: admission

  /// `ownedSkill` names the skill that must be among those of the caller's key.
  private func route<Request: ProtoMessage, Response: ProtoMessage>(
    _ server: GrpcServer, _ method: MethodDescriptor,
    _ serve:
      @escaping @Sendable (Request, InspectionScope, @escaping Reply<Response>) throws(Fault) ->
      Void,
    ownedSkill: @escaping @Sendable (Request) -> String? = { _ in nil },
    isContinuation: @escaping @Sendable (Request) -> Bool = { _ in false }
  ) {
    // A request has only names and an id.
    server.register(method, limits: GrpcLimits(messageBytes: 4 << 10)) { _ in
      unaryCall { call, bytes, reply in
        let caller = Presented(from: call.peer, field: call.metadata(_:))
        home.post {
          let gate = RequestGate(tokenHost: node.tokenHost, shard: node.shards[0])
          let request = Result { () throws(Fault) in try Request(request: bytes) }
          gate.identify(caller, owning: (try? request.get()).flatMap(ownedSkill)) { holder in
            admit(holder, isContinuation: (try? request.get()).map(isContinuation) ?? false) {
              admitted in
              do throws(Fault) {
                let scope: InspectionScope = try admitted.get().asking(from: caller.peer)
                try serve(request.get(), scope) { reply($0.map { $0.encoded() }) }
              } catch {
                gate.noteRefusal(of: caller, error)
                reply(.failure(error))
              }
            }
          }
        }
      }
    }
  }

  private func admit(
    _ identified: Result<KeyHolder?, Fault>, isContinuation: Bool,
    _ done: @escaping (Result<InspectionScope, Fault>) -> Void
  ) {
    do throws(Fault) {
      guard let holder = try identified.get() else {
        throw Fault(
          .unauthorized, "inspecting queues requires a tenant's key, also under --auth open")
      }
      let scope = try InspectionScope(
        holder.principal, holder.scopes, holder.binding, standing: holder.standing)
      pace(scope, isContinuation: isContinuation) {
        done($0.map { .failure($0) } ?? .success(scope))
      }
    } catch {
      done(.failure(error))
    }
  }

  /// Charges the tenant's budget. `done` gets nil when it is the request's turn.
  private func pace(
    _ scope: InspectionScope, isContinuation: Bool, _ done: @escaping (Fault?) -> Void
  ) {
    let tenant: TenantID = TenantID(org: scope.tenant)
    var delay: Interval?
    budget.change {
      if isContinuation {
        delay = $0.delayContinuation(for: tenant, at: home.now.monotonic)
      } else if $0.take(for: tenant, at: home.now.monotonic) {
        delay = .seconds(0)
      }
    }
    guard let delay else {
      return done(Fault(.rateLimited, "tenant \(scope.tenant) inspects its queues too often"))
    }
    home.schedule(after: delay) { done(nil) }
  }
}
