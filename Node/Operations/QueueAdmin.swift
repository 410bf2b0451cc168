import Accounts
import Activity
import AdminMessages
import ChannelMessages
import Console
import ControlPlane
import DataPlane
import Digest
import NodeCore
import Queue

/// Operators' calls about queues. Whichever node is asked, the owners of the main queue and its lanes answer.
/// Replies come on `home`.
struct QueueAdmin: Sendable {
  typealias Reply<Response> = @Sendable (Result<Response, Fault>) -> Void
  unowned let node: any OperatedNode
  var actor = ""
  private var forward: AdminForward { AdminForward(node: node, actor: actor) }

  // MARK: lists

  /// Bounds the rows that each node adds to a page, so that one turn can merge them.
  private static let rowsOfNode: ClosedRange<Int> = 50...500

  func list(
    _ request: AdminListQueuesRequest, _ home: EventLoop,
    _ reply: @escaping Reply<AdminListQueuesResponse>
  ) {
    let share: Int = max(
      Self.rowsOfNode.lowerBound,
      Self.rowsOfNode.upperBound / max(1, node.cluster?.owners.count ?? 1))
    var part: AdminListQueuesRequest = request
    part.limit = UInt32(min(share, request.rows))
    guard let cluster = node.cluster, cluster.map.value.version > 0 else {
      return listHere(part, home, reply)
    }
    forward.gather(AdminService.listQueues, part.encoded(), from: cluster.owners, home) {
      answers in
      var pages: [AdminListQueuesResponse] = []
      var missing = [AdminMissingNode]()
      for (id, answer) in answers {
        do throws(Fault) {
          pages.append(try AdminListQueuesResponse(request: try answer.get()))
        } catch {
          var row = AdminMissingNode(id, in: node.cluster, error)
          if let region = cluster.map.value.node(id)?.region,
            node.regions.value.lane(in: region) != nil
          {
            row.why += " (region \(region))"
          }
          missing.append(row)
        }
      }
      var page = AdminListQueuesResponse(merging: pages, rows: request.rows)
      page.missing = missing
      reply(.success(page))
    }
  }

  /// Only the last page has fewer rows than were asked for: a node of version 0.3.0 relies on that.
  func listHere(
    _ request: AdminListQueuesRequest, _ home: EventLoop,
    _ reply: @escaping Reply<AdminListQueuesResponse>
  ) {
    let page: Guarded<AdminListQueuesResponse> = Guarded(AdminListQueuesResponse())
    node.visitShards { shard, next in
      var own: AdminListQueuesResponse = AdminListQueuesResponse()
      let end: String = page.value.next
      shard.queues.list(prefix: request.prefix, after: request.after, atMost: request.rows + 1) {
        view in
        guard end.isEmpty || view.name.main.description <= end else { return }
        own.queues.append(describe(view, of: shard.queues))
      } done: {
        page.change { $0 = AdminListQueuesResponse(merging: [$0, own], rows: request.rows) }
        next()
      }
    } then: {
      home.post { reply(.success(page.value)) }
    }
  }

  func describe(_ view: QueueView, of host: any ShardQueues) -> AdminQueue {
    let facts = view.facts
    var queue = AdminQueue(
      name: view.name.main.description, node: node.cluster?.name ?? node.settings.nodeName)
    queue.workers = UInt64(facts.workers)
    queue.slots = UInt64(facts.slots)
    queue.bytes = UInt64(facts.bytes)
    queue.waiting = UInt64(facts.waiting)
    queue.running = UInt64(facts.running)
    queue.finished = UInt64(facts.finished)
    queue.dead = UInt64(facts.dead)
    queue.completed = UInt64(facts.totals.completed)
    queue.failed = UInt64(facts.totals.failed)
    queue.retries = UInt64(facts.totals.retries)
    queue.oldestWaitingNs = facts.oldestWaitingMilliseconds * 1_000_000
    queue.figures = host.figures(of: view.name)
    if let region = view.name.region {
      queue.lanes = [AdminQueueLane(queue, in: region)]
      queue.node = ""
    }
    return queue
  }

  // MARK: one skill

  func get(_ request: AdminGetQueueRequest, _ home: EventLoop, _ reply: @escaping Reply<AdminQueue>)
  {
    guard let skill = QueueName(request.name) else {
      return reply(.failure(QueueName.fault(request.name)))
    }
    QueueAnswers<AdminQueue>.gather(from: [skill] + lanes(of: skill), at: node) { name, done in
      let part = AdminGetQueueRequest(name: name.description)
      forward.toOwner(of: log(of: name), AdminService.getQueue, part.encoded(), home, done) {
        getHere(part, home, done)
      }
    } then: { answers in
      guard var queue = answers.found.totalsBySkill.first else {
        return reply(.failure(answers.fault))
      }
      queue.deadLetters = Array(queue.deadLetters.prefix(Limits.queueListRows))
      queue.missing = answers.missing
      reply(.success(queue))
    }
  }

  /// Deletes a channel. If it is the log of a main queue, the logs of its lanes follow: a lane that went first would copy the
  /// keys again.
  func deleteChannel(
    _ request: AdminDeleteChannelRequest, _ home: EventLoop,
    _ reply: @escaping Reply<AdminDeleteChannelResponse>
  ) {
    let calls = AdminCalls(node: node, actor: actor)
    calls.deleteChannel(request, home) { main in
      guard let skill = QueueName(log: request.name), skill.lane == nil else { return reply(main) }
      if case .failure(let fault) = main, fault.code != .notFound { return reply(main) }
      QueueAnswers<AdminDeleteChannelResponse>.gather(from: lanes(of: skill), at: node) {
        name, done in
        let log = ChannelName(logOf: name).description
        calls.deleteChannel(AdminDeleteChannelRequest(name: log, confirm: true), home, done)
      } then: { answers in
        if case .failure = main, answers.found.isEmpty { return reply(main) }
        let messages = answers.found.reduce((try? main.get().messages) ?? 0) { $0 &+ $1.messages }
        reply(.success(AdminDeleteChannelResponse(messages: messages, missing: answers.missing)))
      }
    }
  }

  /// The lanes that the skill may have. A bound tenant's lanes can still hold dead letters. That tenant must not depend on
  /// other regions, so its lanes on silent nodes are left out.
  func lanes(of skill: QueueName) -> [QueueName] {
    let regions: RingRegions = node.regions.value
    let all: [QueueName] = regions.laneNames.compactMap(skill.inLane)
    guard regions[skill.tenant]?.isBound == true, let cluster = node.cluster else { return all }
    let heard: Set<NodeID> = cluster.heardNodes
    return all.filter { heard.contains(cluster.map.value.owner(of: log(of: $0).slot)) }
  }

  // MARK: one queue or lane of this node

  func getHere(
    _ request: AdminGetQueueRequest, _ home: EventLoop, _ reply: @escaping Reply<AdminQueue>
  ) {
    onShard(of: request.name, home, reply) { name, shard, done in
      shard.queues.inspect(name) { found in
        done(found.map { describe(inspected: $0, of: shard.queues) })
      }
    }
  }

  private func describe(inspected: QueueInspection, of host: any ShardQueues) -> AdminQueue {
    let (view, config, letters) = inspected
    var queue: AdminQueue = describe(view, of: host)
    if view.isUnserved { return queue }
    queue.callers = config.callers
    queue.maxAttempts = config.maxAttempts
    queue.rate = config.rate
    queue.maxRunning = config.maxRunning
    queue.maxWaiting = config.maxWaiting
    queue.fingerprint = Text.hex(sha256(config.identity))
    queue.changes = node.runningChanges.progress(of: view.name)
    queue.deadLetters = letters.map {
      AdminDeadLetter(
        id: Text.hex($0.id), tenant: $0.tenant, agent: $0.agent,
        createdUnixNs: $0.createdUnixMs &* 1_000_000,
        attempts: $0.attempts, reason: $0.reason)
    }
    return queue
  }

  func log(of name: QueueName) -> ChannelID {
    node.regions.value.id(of: ChannelName(logOf: name))
  }

  func onShard<Response: Sendable>(
    of text: String, _ home: EventLoop, _ reply: @escaping Reply<Response>,
    _ work:
      @escaping @Sendable (QueueName, Shard, @escaping Reply<Response>) throws(Fault) -> Void
  ) {
    let done: Reply<Response> = { result in home.post { reply(result) } }
    guard let name = QueueName(queueOrLane: text) else {
      return done(.failure(QueueName.fault(text)))
    }
    let shard = node.plane.shard(of: log(of: name))
    shard.loop.post {
      do throws(Fault) { try work(name, shard, done) } catch { done(.failure(error)) }
    }
  }
}

extension AdminListQueuesRequest {
  fileprivate var rows: Int {
    limit == 0 ? Limits.queueListRows : min(Int(limit), Limits.queueListRows)
  }
}
