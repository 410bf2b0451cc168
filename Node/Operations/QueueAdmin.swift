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

  func list(
    _ request: AdminListQueuesRequest, _ home: EventLoop,
    _ reply: @escaping Reply<AdminListQueuesResponse>
  ) {
    guard let cluster = node.cluster, cluster.map.value.version > 0 else {
      return listHere(request, home, reply)
    }
    forward.gather(AdminService.listQueues, request.encoded(), from: cluster.owners, home) {
      answers in
      var queues = [AdminQueue]()
      var isCut = false
      var missing = [AdminMissingNode]()
      for (id, answer) in answers {
        do throws(Fault) {
          let page = try AdminListQueuesResponse(request: try answer.get())
          queues += page.queues
          isCut = isCut || !page.next.isEmpty
        } catch {
          var row = AdminMissingNode(id, in: node.cluster, error)
          if let region = cluster.map.value.node(id)?.region,
            node.regions.value.pool(of: region) != nil
          {
            row.why += " (region \(region))"
          }
          missing.append(row)
        }
      }
      var page = Self.page(queues, isCut: isCut)
      page.missing = missing
      reply(.success(page))
    }
  }

  func listHere(
    _ request: AdminListQueuesRequest, _ home: EventLoop,
    _ reply: @escaping Reply<AdminListQueuesResponse>
  ) {
    let isListed: @Sendable (String) -> Bool = {
      $0.hasPrefix(request.prefix) && $0 > request.after
    }
    collect(where: isListed) { queues in
      let page = Self.page(queues, isCut: false)
      home.post { reply(.success(page)) }
    }
  }

  private static func page(_ queues: [AdminQueue], isCut: Bool) -> AdminListQueuesResponse {
    let skills = queues.totalsBySkill
    let first = Array(skills.prefix(Limits.queueListRows))
    return AdminListQueuesResponse(
      queues: first, next: isCut || first.count < skills.count ? first.last?.name ?? "" : "")
  }

  /// This node's queues, lanes and unserved skills, without their settings. `done` on loop 0.
  func all(_ done: @escaping @Sendable ([AdminQueue]) -> Void) {
    collect(where: { _ in true }, done)
  }

  private func collect(
    where isListed: @escaping @Sendable (String) -> Bool,
    _ done: @escaping @Sendable ([AdminQueue]) -> Void
  ) {
    let found = Guarded<[AdminQueue]>([])
    let left = CountDown(node.shardCount) { node.loops[0].post { done(found.value) } }
    node.plane.eachShard { shard in
      let queues = (shard.queues.views + shard.queues.unservedViews)
        .filter { isListed($0.name.main.description) }.map { describe($0, of: shard.queues) }
      found.change { $0 += queues }
      left.step()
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
    if let region = view.name.lane {
      let lane = AdminQueueLane(
        region: region, node: queue.node, workers: queue.workers, waiting: queue.waiting,
        running: queue.running, dead: queue.dead, completed: queue.completed)
      queue.lanes = [lane]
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

  /// The lanes that the skill may have. Those of a bound tenant erase themselves, and it must not depend on other regions.
  func lanes(of skill: QueueName) -> [QueueName] {
    let regions = node.regions.value
    return regions[skill.tenant]?.isBound == true
      ? [] : regions.laneRegions.compactMap(skill.inLane)
  }

  // MARK: one queue or lane of this node

  func getHere(
    _ request: AdminGetQueueRequest, _ home: EventLoop, _ reply: @escaping Reply<AdminQueue>
  ) {
    onShard(of: request.name, home, reply) { name, host, done throws(Fault) in
      if let view = host.unservedViews.first(where: { $0.name == name }) {
        return done(.success(describe(view, of: host)))
      }
      let (view, letters) = try host.inspect(name)
      var queue = describe(view, of: host)
      queue.callers = view.config.callers
      queue.maxAttempts = view.config.maxAttempts
      queue.rate = view.config.rate
      queue.maxRunning = view.config.maxRunning
      queue.maxWaiting = view.config.maxWaiting
      queue.fingerprint = Text.hex(sha256(view.config.identity))
      queue.deadLetters = letters.map {
        AdminDeadLetter(
          id: Text.hex($0.id), tenant: $0.tenant, agent: $0.agent,
          createdUnixNs: $0.createdUnixMs &* 1_000_000,
          attempts: $0.attempts, reason: $0.reason)
      }
      done(.success(queue))
    }
  }

  func log(of name: QueueName) -> ChannelID {
    node.regions.value.id(of: ChannelName(logOf: name))
  }

  func onShard<Response: Sendable>(
    of text: String, _ home: EventLoop, _ reply: @escaping Reply<Response>,
    _ work:
      @escaping @Sendable (QueueName, any ShardQueues, @escaping Reply<Response>) throws(Fault) ->
      Void
  ) {
    let done: Reply<Response> = { result in home.post { reply(result) } }
    guard let name = QueueName(queueOrLane: text) else {
      return done(.failure(QueueName.fault(text)))
    }
    let shard = node.plane.shard(of: log(of: name))
    shard.loop.post {
      do throws(Fault) { try work(name, shard.queues, done) } catch { done(.failure(error)) }
    }
  }
}
