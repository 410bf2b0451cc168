import Accounts
import Activity
import AdminMessages
import Checks
import DataPlane
import NodeCore
import Queue

/// Pauses and resumes a skill's queues, and retries, purges and erases their calls, at the nodes that have them.
/// Replies come on `home`.
struct QueueChanges: Sendable {
  typealias Reply = QueueAdmin.Reply<AdminChangeQueueResponse>

  /// More than a skill has lanes.
  private static let mostFollowed: Int = 256

  unowned let node: any OperatedNode
  /// The operator or the tenant's key, for the audit log.
  let actor: String
  private var queues: QueueAdmin { QueueAdmin(node: node) }

  // MARK: one skill

  func change(_ request: AdminChangeQueueRequest, _ home: EventLoop, _ reply: @escaping Reply) {
    guard let skill = QueueName(request.name) else {
      return reply(.failure(QueueName.fault(request.name)))
    }
    guard request.acceptsRunning else { return complete(FollowedChange(request), home, reply) }
    if request.change == FollowedChange.verb { return follow(request, of: skill, home, reply) }
    let kind: QueueChangeKind
    do { kind = try RequestedChange(request).kind } catch { return reply(.failure(error)) }
    // An older node's lane may have selected calls. It needs no word of a pause, which closes it.
    QueueAnswers<AdminChangeQueueResponse>.gather(
      from: [skill] + queues.lanes(of: skill), at: node,
      missesOlderLanes: kind.hasSelection || kind == .erase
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
      reply(.success(Self.sum(of: answers, to: request)))
    }
  }

  /// Follows a change on behalf of a client that expects a single answer.
  private func complete(_ followed: FollowedChange, _ home: EventLoop, _ reply: @escaping Reply) {
    guard let request = followed.next else { return reply(.success(followed.sum)) }
    change(request, home) { result in
      guard case .success(let answer) = result else { return reply(result) }
      var followed: FollowedChange = followed
      followed.receive(answer)
      complete(followed, home, reply)
    }
  }

  private func follow(
    _ request: AdminChangeQueueRequest, of skill: QueueName, _ home: EventLoop,
    _ reply: @escaping Reply
  ) {
    let names: [QueueName] = request.running.compactMap {
      $0.lane.isEmpty ? skill : skill.inLane($0.lane)
    }
    guard (1...Self.mostFollowed).contains(names.count), Set(names).count == request.running.count
    else {
      return reply(
        .failure(Fault(.badRequest, "follow requires the `running` of an earlier answer")))
    }
    QueueAnswers<AdminChangeQueueResponse>.gather(from: names, at: node) { name, done in
      send(request, to: name, home) { result in
        // Only an older node refuses the request, so the queue has moved there.
        done(result.mapError { $0.code == .badRequest ? Self.lostChange(of: name) : $0 })
      }
    } then: { answers in
      // Lanes alone do not fail a change that the main queue has finished.
      if answers.found.isEmpty, answers.mainFault != nil || !request.id.isEmpty {
        return reply(.failure(answers.fault))
      }
      reply(.success(Self.sum(of: answers, to: request)))
    }
  }

  private static func sum(
    of answers: QueueAnswers<AdminChangeQueueResponse>, to request: AdminChangeQueueRequest
  )
    -> AdminChangeQueueResponse
  {
    let calls: UInt64 = answers.found.reduce(0) { $0 &+ $1.calls }
    // A single call has been found, so the other queues do not matter. An erasure may have found only its history.
    if calls > 0, !request.id.isEmpty, request.change != QueueChangeKind.erase.rawValue {
      return AdminChangeQueueResponse(calls: calls)
    }
    return AdminChangeQueueResponse(
      calls: calls, missing: answers.missing, running: answers.found.flatMap(\.running))
  }

  private static func lostChange(of name: QueueName) -> Fault {
    Fault(
      .unavailable,
      "queue \(name) does not know the change any more: its node has restarted, or the queue has moved"
    )
  }

  private static let countOfWaitingCalls = AdminChangeQueueRequest(
    change: QueueChangeKind.retrySelected.rawValue,
    selection: AdminJobSelection(states: [CallState.waiting.rawValue]), dryRun: true,
    acceptsRunning: true)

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
    queues.onShard(of: request.name, home, reply) { name, shard, done throws(Fault) in
      guard request.change == FollowedChange.verb else {
        return try start(request, of: name, on: shard, done)
      }
      guard let asked = request.running.first(where: { $0.lane == name.lane ?? "" }),
        let run = node.runningChanges.run(asked.ticket, of: name)
      else { throw Self.lostChange(of: name) }
      run.follow(done)
    }
  }

  private func start(
    _ request: AdminChangeQueueRequest, of name: QueueName, on shard: Shard, _ done: @escaping Reply
  ) throws(Fault) {
    let requested = try RequestedChange(request)
    // A node of version 0.3.0 asks the lanes too, and would report one lane's success as the skill's.
    if requested.kind == .pause, name.lane != nil {
      throw Fault(.badRequest, "only a main queue can be paused")
    }
    let run = try node.runningChanges.start(request, requested, by: actor, of: name, on: shard) {
      count in
      switch count {
      case .success(0) where !request.id.isEmpty && requested.kind != .erase:
        let why = "queue \(name) has no such call \(request.id) among the selected calls"
        return .failure(Fault(.notFound, why))
      case .success(let calls): audit(request, "done", calls: calls)
      case .failure(let fault) where fault.code == .notFound || fault.code == .conflict: break
      case .failure: audit(request, "interrupted")
      }
      return count
    }
    run.follow { answer in
      guard case .success(let response) = answer, !response.running.isEmpty else {
        return done(answer)
      }
      // A crash halfway would otherwise leave no entry.
      audit(request, "begun")
      if request.acceptsRunning { done(answer) } else { run.awaitEnd(done) }
    }
  }

  private func audit(_ request: AdminChangeQueueRequest, _ outcome: String, calls: Int? = nil) {
    if request.dryRun { return }
    var values: [AuditValue] = request.id.isEmpty ? [] : [.text("id", request.id.lowercased())]
    if let calls { values.append(.text("calls", "\(calls)")) }
    node.audit.record(
      AuditEntry(
        actor: actor, action: "queue." + request.change, subject: Self.subject(of: request),
        outcome: outcome, values: values))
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
