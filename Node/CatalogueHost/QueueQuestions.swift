import ChannelMessages
import DataPlane
import NodeCore

/// Asks this node's queues for their reports, and holds the requests that wait for one. On the catalogue's loop.
final class QueueQuestions {
  /// Shorter than the timeout of another node's request for schemas.
  private static let timeout: Interval = .seconds(3)
  /// Requests that wait; a further one is `unavailable`.
  private static let mostWaiting: Int = 4_096

  /// The plane holds the host, which holds this.
  private unowned let plane: DataPlaneHost
  private let loop: EventLoop
  private var open: [QueueName: (timer: TimerID, replies: [CatalogueHost.SchemasReply])] = [:]
  private var waitingCount: Int = 0

  init(_ plane: DataPlaneHost, on loop: EventLoop) {
    self.plane = plane
    self.loop = loop
  }

  static func unanswered(_ name: QueueName) -> Fault {
    Fault(.unavailable, "the catalogue is still loading the entry of \(name): try again")
  }

  func ask(_ name: QueueName, isAwaited: Bool) {
    let shard: Shard = plane.shard(of: plane.node.regions.value.id(of: ChannelName(logOf: name)))
    shard.loop.post { shard.queues.reportSkill(name, isAwaited: isAwaited) }
  }

  /// `done` gets the schemas of the queue's next report, which are empty if the skill is gone, or `unavailable`.
  func ask(_ name: QueueName, _ done: @escaping CatalogueHost.SchemasReply) {
    guard waitingCount < Self.mostWaiting else { return done(.failure(Self.unanswered(name))) }
    if open[name] == nil {
      let timer: TimerID = loop.schedule(after: Self.timeout) { [unowned self] in
        finish(name, .failure(Self.unanswered(name)))
      }
      open[name] = (timer, [])
      ask(name, isAwaited: true)
    }
    open[name]?.replies.append(done)
    waitingCount += 1
  }

  func receiveReport(of name: QueueName, _ schemas: SkillSchemas) {
    guard let timer = open[name]?.timer else { return }
    loop.cancel(timer)
    finish(name, .success(schemas))
  }

  /// After the loop has stopped. The replies may hold the host.
  func removeAll() { open = [:] }

  private func finish(_ name: QueueName, _ result: Result<SkillSchemas, Fault>) {
    let replies: [CatalogueHost.SchemasReply] = open.removeValue(forKey: name)?.replies ?? []
    waitingCount -= replies.count
    for reply in replies { reply(result) }
  }
}
