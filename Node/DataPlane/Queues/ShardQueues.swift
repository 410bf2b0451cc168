package import AdminMessages
package import ChannelMessages
package import Engine
package import NodeCore
package import Queue

/// The queues whose logs are channels of one shard. On that shard's loop.
package protocol ShardQueues: AnyObject, Sendable {
  func receive(_ mail: QueueMail)
  /// An event of the shard's engine for a session that `isOfQueue`.
  func receive(_ event: SessionEvent<ChannelRef>, of session: SessionID)
  /// Called before the engine's turn ends. `hasWork` afterwards: the next turn must come at once.
  func endTurn()
  var hasWork: Bool { get }
  /// Takes the names of queues that the store has. Those that are unknown here are loaded in the background.
  func receiveStored(_ names: [QueueName])
  /// The log of a queue has been deleted.
  func receiveDeletion(of name: QueueName)
  /// The routes, the regions, the suspended tenants or the levels of memory may have changed.
  func reviewSurroundings()
  /// Loads the queues of a tenant that is no longer suspended.
  func resume(_ tenant: TenantID)
  /// Has `listed` or `gone` sent to the `SkillSink`, and loads the queue for that. Nothing is sent unless this shard serves the
  /// queue's slot and can read the log. `isAwaited`: a request waits, so the load goes ahead of background loads.
  func reportSkill(_ name: QueueName, isAwaited: Bool)
  /// Has `loaded` sent to the `SkillSink` as soon as no stored queue waits for its first load.
  func reportWhenLoaded()
  /// Forgets the queues of a slot that leaves this node.
  func release(slot: UInt16)
  /// Closes all queues, as the node stops.
  func seal()

  // MARK: operators. Each `done` is called once, on this loop, and perhaps before the method returns.

  var census: QueueCensus { get }
  /// The events of all queues since the node started.
  var totals: QueueFacts.Totals { get }
  /// Returns each skill's events since the last call.
  func takeGrowth() -> CallGrowth
  /// Visits the first `atMost` skills behind `after`, each with its lanes, in the order of their names. It loads no queue.
  func list(
    prefix: String, after: String, atMost: Int, visit: @escaping (QueueView) -> Void,
    done: @escaping () -> Void)
  /// Visits the queues that are loaded or unserved, and the unloaded ones that have stored calls, a pause or a history.
  func survey(visit: @escaping (QueueView) -> Void, done: @escaping () -> Void)
  /// Loads no queue.
  func figures(of name: QueueName) -> AdminQueueFigures?
  /// Loads the queue. Also answers for an unserved skill.
  func inspect(_ name: QueueName, _ done: @escaping (Result<QueueInspection, Fault>) -> Void)
  /// Loads the queue. Also answers for an unserved skill, and for a queue that has recently expired.
  func activity(
    of name: QueueName, _ filter: AdminCallFilter,
    _ done: @escaping (Result<AdminQueueActivity, Fault>) -> Void)
  /// Finds the records of a call in the queues whose names have the prefix. `isCut`: some queues could not be searched.
  func calls(
    withID id: [UInt8], prefix: String,
    _ done: @escaping (_ calls: [AdminCallRecord], _ isCut: Bool) -> Void)
  /// Loads the queue. `done` gets the number of calls, once their change is durable.
  @discardableResult
  func change(
    _ name: QueueName, _ change: QueueEngine.Change,
    _ done: @escaping (Result<Int, Fault>) -> Void
  ) -> QueueChangeHandle
  /// nil: the change waits for the load or for another change, or has ended.
  func progress(of change: QueueChangeHandle) -> (matched: Int, visited: Int, total: Int)?
}

/// A queue as operators see it. `isUnserved`: callers have recently asked for the skill, and no worker has served it.
package typealias QueueView = (name: QueueName, facts: QueueFacts, isUnserved: Bool)
package typealias QueueInspection = (view: QueueView, config: QueueConfig, deadLetters: [QueueCall])
package typealias QueueChangeHandle = (queue: QueueName, token: UInt64)
/// The stored main queues and lanes, and the queues in memory.
package typealias QueueCensus = (skills: Int, lanes: Int, loaded: Int)

/// Mail between the loop of a client's stream and the loop of its queue. The number names the client.
package enum QueueMail: Sendable {
  // The case is boxed, as it would make all mail of a shard several times as large.
  indirect case attach(UInt64, QueueName, QueueClient, QueueRequest)
  case request(UInt64, QueueRequest)
  case detach(UInt64)
  /// A PING of a session that has workers at the receiving loop.
  case heartbeat(session: UInt64, stamp: UInt64)
  /// The client's loop encodes it, and counts the bytes at once. Until then all readers of a piece share its bytes.
  case response(UInt64, QueueResponse)
  case end(UInt64, Fault)
}

extension SessionID {
  /// Queues have their sessions at a shard's engine under this loop, from index 1 on.
  package static var queueLoop: Int { SlimHub.session.loop }
  @inline(__always) var isOfQueue: Bool { loop == Self.queueLoop && index > 0 }
}

extension Fault {
  package static let queueMoves = Fault(.unavailable, "the queue is on its way to another node")
  static let requestsPileUp = Fault(
    .unavailable, "too many requests wait at this node for the queue")

  /// To an agent this means only that it must use another of the skill's queues.
  package static func noLane(_ name: QueueName) -> Fault {
    Fault(.notFound, "skill \(name.main) has no lane in region \(name.region ?? "")")
  }
}
