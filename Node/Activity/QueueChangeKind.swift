/// The values of `AdminChangeQueueRequest.change`.
public enum QueueChangeKind: String, Sendable {
  case retryDead = "retry"
  case purgeDead = "purge_dead"
  case purgeWaiting = "purge_waiting"
  case retrySelected = "retry_selected"
  case purgeSelected = "purge_selected"
  case pause, resume, erase

  /// A node of version 0.3.0 refuses the other kinds with `bad_request`.
  public var isKnownToOlderNodes: Bool { [.retryDead, .purgeDead, .purgeWaiting].contains(self) }

  /// Only these kinds accept a selection and a dry run. An older node ignores both fields, so it must not know the kind.
  public var hasSelection: Bool { self == .retrySelected || self == .purgeSelected }

  public var concernsPause: Bool { self == .pause || self == .resume }
}
