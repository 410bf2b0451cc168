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
  /// Loads a queue that the store has.
  func load(_ name: QueueName)
  /// Loads the queues of a tenant that is no longer suspended.
  func resume(_ tenant: TenantID)
  /// Has `listed` or `gone` sent to the `SkillSink`, and loads the queue for that. Nothing is sent unless this shard serves the
  /// queue's slot and can read the log.
  func reportSkill(_ name: QueueName)
  /// Has `loaded` sent to the `SkillSink` as soon as no queue is being loaded.
  func reportWhenLoaded()
  func dropAll(_ fault: Fault, where isMeant: (ChannelID) -> Bool)

  var views: [QueueView] { get }
  /// The events of all queues since the node started.
  var totals: QueueFacts.Totals { get }
  /// Returns each skill's events since the last call.
  func takeGrowth() -> CallGrowth
  func inspect(_ name: QueueName) throws(Fault) -> (view: QueueView, deadLetters: [QueueCall])
  /// The skills that callers have recently asked for, and that no worker has served. They are not among `views`.
  var unservedViews: [QueueView] { get }
  func figures(of name: QueueName) -> AdminQueueFigures?
  /// Also answers for an unserved skill, and for a queue that has recently left memory for lack of use.
  func activity(of name: QueueName, _ filter: AdminCallFilter) throws(Fault) -> AdminQueueActivity
  /// The records of a call in all queues, of any tenant.
  func calls(withID id: [UInt8]) -> [AdminCallRecord]
  /// `done` gets the number of calls, once their change is durable.
  func change(
    _ name: QueueName, _ change: QueueEngine.Change,
    _ done: @escaping (Result<Int, Fault>) -> Void) throws(Fault)
}

/// A queue as operators see it.
package typealias QueueView = (name: QueueName, facts: QueueFacts, config: QueueConfig)

/// Mail between the loop of a client's stream and the loop of its queue. The number names the client.
package enum QueueMail: Sendable {
  // Requests are boxed, as they would make all mail of a shard several times as large.
  indirect case attach(UInt64, QueueName, QueueClient, QueueRequest)
  indirect case request(UInt64, QueueRequest)
  case detach(UInt64)
  /// A PING of a session that has workers at the receiving loop.
  case heartbeat(session: UInt64, stamp: UInt64)
  case response(UInt64, Bytes)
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
    Fault(.notFound, "skill \(name.main) has no lane in region \(name.lane ?? "")")
  }
}
