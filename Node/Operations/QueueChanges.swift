import Accounts
import Activity
import AdminMessages
import Checks
import DataPlane
import NodeCore
import Queue

/// Pauses and resumes a skill's queues, and retries and purges their calls, at the nodes that have them. Replies come on `home`.
struct QueueChanges: Sendable {
  typealias Reply = QueueAdmin.Reply<AdminChangeQueueResponse>

  unowned let node: any OperatedNode
  /// The operator or the tenant's key, for the audit log.
  let actor: String
  private var queues: QueueAdmin { QueueAdmin(node: node) }

  // MARK: one skill

  func change(_ request: AdminChangeQueueRequest, _ home: EventLoop, _ reply: @escaping Reply) {
    guard let skill = QueueName(request.name) else {
      return reply(.failure(QueueName.fault(request.name)))
    }
    let kind: QueueChangeKind
    do { kind = try RequestedChange(request).kind } catch { return reply(.failure(error)) }
    // An older node's lane may have selected calls. It needs no word of a pause, which closes it.
    QueueAnswers<AdminChangeQueueResponse>.gather(
      from: [skill] + queues.lanes(of: skill), at: node, missesOlderLanes: kind.hasSelection
    ) { name, done in
      // A lane copies the pause from its main queue.
      let part = kind == .pause && name.lane != nil ? Self.countOfWaitingCalls : request
      send(part, to: name, home) { result in
        // The request is valid, so only an older node refuses it.
        guard result.fault?.code == .badRequest, !kind.isKnownToOlderNodes else {
          return done(result)
        }
        let why = "the node of queue \(name) runs an older version: upgrade it to 0.4.0 or later"
        done(.failure(Fault(.unimplemented, why)))
      }
    } then: { answers in
      if kind.concernsPause, let fault = answers.mainFault { return reply(.failure(fault)) }
      if answers.found.isEmpty { return reply(.failure(answers.fault)) }
      let calls = answers.found.reduce(0) { $0 &+ $1.calls }
      // A single call has been found, so the silent nodes do not matter.
      let missing = request.id.isEmpty ? answers.missing : []
      reply(.success(AdminChangeQueueResponse(calls: calls, missing: missing)))
    }
  }

  private static let countOfWaitingCalls = AdminChangeQueueRequest(
    change: QueueChangeKind.retrySelected.rawValue,
    selection: AdminJobSelection(states: [CallState.waiting.rawValue]), dryRun: true)

  private func send(
    _ request: AdminChangeQueueRequest, to name: QueueName, _ home: EventLoop,
    _ done: @escaping Reply
  ) {
    var part = request
    part.name = name.description
    let forward = AdminForward(node: node, actor: actor)
    forward.toOwner(of: queues.log(of: name), AdminService.changeQueue, part.encoded(), home, done)
    {
      [part] in changeHere(part, home, done)
    }
  }

  // MARK: one queue or lane of this node

  func changeHere(_ request: AdminChangeQueueRequest, _ home: EventLoop, _ reply: @escaping Reply) {
    queues.onShard(of: request.name, home, reply) { name, host, done throws(Fault) in
      let requested = try RequestedChange(request)
      // A node of version 0.3.0 asks the lanes too, and would report one lane's success as the skill's.
      if requested.kind == .pause, name.lane != nil {
        throw Fault(.badRequest, "only a main queue can be paused")
      }
      try host.change(name, requested.change) { count in
        if case .success(0) = count, !request.id.isEmpty {
          let why = "queue \(name) has no such call \(request.id) among the selected calls"
          return done(.failure(Fault(.notFound, why)))
        }
        if case .success = count, !request.dryRun {
          node.audit.record(
            AuditEntry(
              actor: actor, action: "queue." + request.change, subject: Self.subject(of: request),
              outcome: "done"))
        }
        done(count.map { AdminChangeQueueResponse(calls: UInt64($0)) })
      }
    }
  }

  /// The queue's name, and the filters of a selection.
  private static func subject(of request: AdminChangeQueueRequest) -> String {
    guard let selection = request.selection else { return request.name }
    func time(_ unixNs: Int64) -> String { unixNs == 0 ? "" : Readable.exactTime(unixNs) }
    let filters: KeyValuePairs = [
      "states": Set(selection.states).sorted().joined(separator: ","), "id": request.id,
      "since": time(selection.sinceUnixNs), "until": time(selection.untilUnixNs),
      "tenant": selection.tenant, "agent": selection.agent,
      "worker_version": selection.workerVersion,
    ]
    let words = filters.filter { !$0.value.isEmpty }.map {
      "\($0.key)=\(ShellWord.quote($0.value))"
    }
    return ([request.name] + words).joined(separator: " ")
  }
}
