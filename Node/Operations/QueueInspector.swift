import Accounts
import Activity
import AdminMessages
import ControlPlane
import DataPlane
import NodeCore

/// Gathers workers and calls from the nodes that have them. An answer names the nodes that gave none, even if those are all.
/// Replies come on `home`.
struct QueueInspector: Sendable {
  typealias Reply = QueueAdmin.Reply

  /// Callers choose the ids, so many skills may know one. The newest calls are returned.
  private static let mostCallsOfID = 100

  unowned let node: any OperatedNode
  private var queues: QueueAdmin { QueueAdmin(node: node) }
  private var forward: AdminForward { AdminForward(node: node) }

  // MARK: one skill

  func activity(
    _ request: AdminGetQueueActivityRequest, _ home: EventLoop,
    _ reply: @escaping Reply<AdminGetQueueActivityResponse>
  ) {
    guard let skill = QueueName(request.name) else {
      return reply(.failure(QueueName.fault(request.name)))
    }
    let filter = request.filter ?? AdminCallFilter()
    do { _ = try CallSelection(filter) } catch { return reply(.failure(error)) }
    let names = [skill] + queues.lanes(of: skill)
    QueueAnswers<AdminGetQueueActivityResponse>.gather(from: names, at: node) { name, done in
      let part = AdminGetQueueActivityRequest(name: name.description, filter: filter)
      let log = queues.log(of: name)
      forward.toOwner(of: log, AdminService.getQueueActivity, part.encoded(), home, done) {
        activityHere(part, home, done)
      }
    } then: { answers in
      if answers.found.isEmpty, answers.missing.isEmpty { return reply(.failure(answers.fault)) }
      var activity = AdminQueueActivity(
        merging: answers.found.compactMap(\.activity), limit: Int(filter.limit))
      if request.omitEvents {
        for index in activity.calls.indices { activity.calls[index].events = [] }
      }
      reply(.success(AdminGetQueueActivityResponse(activity: activity, missing: answers.missing)))
    }
  }

  func activityHere(
    _ request: AdminGetQueueActivityRequest, _ home: EventLoop,
    _ reply: @escaping Reply<AdminGetQueueActivityResponse>
  ) {
    queues.onShard(of: request.name, home, reply) { name, shard, done in
      shard.queues.activity(of: name, request.filter ?? AdminCallFilter()) { activity in
        done(activity.map { AdminGetQueueActivityResponse(activity: $0) })
      }
    }
  }

  // MARK: one call

  /// An id does not name its queue, so every node is asked.
  func find(
    _ request: AdminFindCallRequest, _ home: EventLoop,
    _ reply: @escaping Reply<AdminFindCallResponse>
  ) {
    do { _ = try Self.id(of: request) } catch { return reply(.failure(error)) }
    guard let cluster = node.cluster, cluster.map.value.version > 0 else {
      return findHere(request, home, reply)
    }
    forward.gather(AdminService.findCall, request.encoded(), from: cluster.owners, home) {
      answers in
      var found = AdminFindCallResponse()
      for (id, answer) in answers {
        do throws(Fault) {
          let part = try AdminFindCallResponse(request: try answer.get())
          found.calls += part.calls
          found.missing += part.missing
        } catch {
          found.missing.append(AdminMissingNode(id, in: cluster, error))
        }
      }
      found.calls = Self.newest(found.calls)
      reply(.success(found))
    }
  }

  func findHere(
    _ request: AdminFindCallRequest, _ home: EventLoop,
    _ reply: @escaping Reply<AdminFindCallResponse>
  ) {
    let id: [UInt8]
    do { id = try Self.id(of: request) } catch { return reply(.failure(error)) }
    let found: Guarded<AdminFindCallResponse> = Guarded(AdminFindCallResponse())
    let left = CountDown(node.shardCount) { home.post { reply(.success(found.value)) } }
    node.plane.eachShard { shard in
      shard.queues.calls(withID: id, prefix: request.prefix) { calls, isCut in
        found.change {
          $0.calls = Self.newest($0.calls + calls)
          if isCut { $0.missing = [partlySearchedNode] }
        }
        left.step()
      }
    }
  }

  private var partlySearchedNode: AdminMissingNode {
    AdminMissingNode(
      name: node.cluster?.name ?? node.settings.nodeName,
      nodeID: node.cluster?.own.description ?? "",
      why:
        "it could not search all its queues: name one with `posthouse queue call ID --queue QUEUE`",
      code: FaultCode.unavailable.rawValue)
  }

  private static func newest(_ calls: [AdminCallRecord]) -> [AdminCallRecord] {
    Array(calls.mergedByCall.prefix(mostCallsOfID))
  }

  private static func id(of request: AdminFindCallRequest) throws(Fault) -> [UInt8] {
    guard let id = CallID.stored(request.id) else {
      throw Fault(.badRequest, CallID.rule)
    }
    return id
  }
}
