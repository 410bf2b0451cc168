import Engine
import NodeCore
import Queue

/// A queue that its shard knows, whether or not it is loaded. An abandoned skill takes no other memory on its loop.
///
/// A record with neither `queue` nor `stub` waits for its load: in `QueueLoader`, for its timer, or for `QueueAudit`.
final class QueueRecord {
  enum Standing {
    /// The log has not been read, or has no queue.
    case unknown
    /// Clients wait for a queue that does not exist.
    case asked
    /// The queue exists, or a worker is about to create it.
    case stored
  }

  let name: QueueName
  let tenant: TenantID
  var queue: HostedQueue?
  /// Set from an unloading until the end of the next load.
  var stub: QueueStub?
  /// The memory that the node's budget has for this queue.
  var countedBytes: Int = 0
  /// When `QueueLoader` loads the queue.
  var timer: Instant = .distantFuture
  /// With a stub: the start of the idle life.
  var unusedSince: Instant?
  var slot: UInt16
  var standing: Standing = .unknown
  /// The record is in the list that surveys visit.
  var isSurveyed: Bool = false
  /// The record is in the list that changes of rights visit.
  var hasRequests: Bool = false
  var isRemoved: Bool = false
  /// The catalogue's last news of this queue is `listed`.
  var isListed: Bool = false
  /// The record waits in line for a background load.
  var isInLine: Bool = false
  /// A scan has found the queue, and no attempt to load it has ended.
  var isUnreported: Bool = false
  /// The next load begins at the checkpoint. Loads that find damage alternate, as the damage may lie in the checkpoint or in
  /// the entries that the checkpoint skips.
  var usesCheckpoint: Bool = true

  init(_ name: QueueName, log: ChannelRef) {
    self.name = name
    tenant = log.tenant
    slot = log.id.slot
  }
}

extension QueueName {
  /// The order of lists: by the text of the skill's name, and each main queue before its lanes.
  func isListed(before other: QueueName) -> Bool {
    if tenant != other.tenant { return tenant + "/" < other.tenant + "/" }
    return skill != other.skill ? skill < other.skill : lane ?? "" < other.lane ?? ""
  }
}
