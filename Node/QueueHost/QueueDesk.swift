import Activity
import AdminMessages
import ChannelMessages
import DataPlane
import Engine
import NodeCore
import Queue

/// Carries out the operators' commands that need a queue's engine, and loads the queue for them.
final class QueueDesk {
  typealias Reply<Answer> = (Result<Answer, Fault>) -> Void

  /// The shard outlives its queues.
  @safe private unowned(unsafe) let shard: Shard
  private unowned let host: QueueHost
  private var lastToken: UInt64 = 0

  init(on shard: Shard, of host: QueueHost) {
    self.shard = shard
    self.host = host
  }

  func inspect(_ name: QueueName, _ done: @escaping Reply<QueueInspection>) {
    if let view = host.views.unservedView(of: name) {
      return done(.success((view, QueueConfig(), [])))
    }
    search(name, for: .deadLetters(atMost: Limits.queueListRows), done) {
      [loop = shard.loop] queue, rows in
      let view: QueueView = (name, queue.engine.facts(at: loop.now), !queue.exists)
      return (
        view, queue.engine.config,
        queue.engine.deadLetters(atMost: Limits.queueListRows, paged: rows)
      )
    }
  }

  func activity(
    of name: QueueName, _ filter: AdminCallFilter, _ done: @escaping Reply<AdminQueueActivity>
  ) {
    let selection: CallSelection
    do throws(Fault) { selection = try CallSelection(filter) } catch {
      return done(.failure(error))
    }
    if let history = host.histories.retired[name] {
      return done(.success(history.activity(of: name, selection, at: shard.loop.now)))
    }
    search(name, for: .calls(selection), done) { [loop = shard.loop] queue, rows in
      queue.engine.activity(selection, paged: rows, at: loop.now)
    }
  }

  func change(_ name: QueueName, _ change: QueueEngine.Change, _ done: @escaping Reply<Int>)
    -> QueueChangeHandle
  {
    let token: UInt64 = nextToken()
    if case .erase(let id) = change, host.histories.eraseRetired(call: id, of: name) {
      done(.success(1))
      return (name, token)
    }
    load(name, done) { queue in
      if queue.exists {
        queue.change(change, token: token, done)
      } else {
        done(.failure(Self.missing(name)))
      }
    }
    return (name, token)
  }

  func progress(of change: QueueChangeHandle) -> (matched: Int, visited: Int, total: Int)? {
    guard let progress = host.table[change.queue]?.queue?.engine.changeProgress,
      progress.token == change.token
    else { return nil }
    return (progress.matched, progress.visited, progress.total)
  }

  func search<Answer>(
    _ name: QueueName, for query: PageQuery, _ done: @escaping Reply<Answer>,
    _ answer: @escaping (HostedQueue, PagedRows) -> Answer
  ) {
    let token: UInt64 = nextToken()
    load(name, done) { queue in
      guard queue.exists || queue.engine.history.isUnserved else {
        return done(.failure(Self.missing(name)))
      }
      queue.search(query, token: token) { rows in done(rows.map { answer(queue, $0) }) }
    }
  }

  /// A fault goes to `done`.
  private func load<Answer>(
    _ name: QueueName, _ done: @escaping Reply<Answer>, _ use: @escaping (HostedQueue) -> Void
  ) {
    let log: ChannelRef = shard.log(of: name)
    let mayLoad: Bool = log.archived && shard.serves(log) && shard.mayWrite(to: log)
    // After a start or a failover, the scan may not have found a main queue yet.
    guard host.table[name] != nil || mayLoad && name.lane == nil else {
      return done(.failure(Self.missing(name)))
    }
    guard mayLoad else {
      return done(.failure(Fault(.unavailable, "queue \(name) is being loaded: try again")))
    }
    host.loader.demand(name, log: log).whenServing { result in
      switch result {
      case .success(let queue): use(queue)
      case .failure(let fault): done(.failure(fault))
      }
    }
  }

  private func nextToken() -> UInt64 {
    lastToken += 1
    return lastToken
  }

  private static func missing(_ name: QueueName) -> Fault { Fault(.notFound, "no queue \(name)") }
}
