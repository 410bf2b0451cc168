package import ChannelMessages
package import NodeCore

/// A report from the owner of a queue to the catalogue.
package enum SkillNews: Sendable {
  /// The committed terms of the queue, and its healthy workers.
  case listed(QueueName, CatalogueEntry, SkillSchemas)
  /// The skill is unlisted, its queue is deleted, or its tenant is suspended or erased. It may never have been listed.
  case gone(QueueName)
  /// The queue has left this node's memory. It may be loaded again, here or at another node.
  case released(QueueName)
  /// Once from each shard: the queues that the node had at its start have reported, or failed to load.
  case loaded
}

/// The catalogue, as queues see it.
package protocol SkillSink: Sendable {
  /// Called on the queue's loop, so the news of one queue is in order.
  func receive(_ news: SkillNews)
  /// Many reports are waiting, so a scan of stored queues should pause. From any loop.
  var isBusy: Bool { get }
}

extension Shard {
  package var skillSink: (any SkillSink)? { plane.skillSink }
}
