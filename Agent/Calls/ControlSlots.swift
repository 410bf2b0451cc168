import CallRules
import ChannelMessages

/// One queue's view of a worker's control slots.
///
/// Each queue is offered all slots, and learns of their other use with its next renewal. A lease that breaks the quota goes back
/// behind such a renewal. So a control call usually costs no message to another region.
struct ControlSlots {
  private final class Pool {
    let count: Int
    /// The use by the leases and the cancelled handlers of all queues.
    var use: ControlUse = ControlUse()

    init(count: Int) { self.count = count }
  }

  /// The pool is nil for a worker without control slots.
  private var pool: Pool?
  /// The use by this queue's leases, which the queue counts itself.
  private var own: ControlUse = ControlUse()
  /// The handlers that still run after the end of their leases, by tag.
  private var lingering: [UInt64: ControlUser] = [:]
  /// The other use, as the last renewal has stated it.
  private var stated: QueueControlUse?

  init(count: Int) { pool = count > 0 ? Pool(count: count) : nil }

  init(sharing other: ControlSlots) { pool = other.pool }

  var count: Int { pool?.count ?? 0 }
  var hasHandlers: Bool { own.slots > 0 || !lingering.isEmpty }
  /// The queue knows of no use whose end it has to hear of.
  var isAtRest: Bool { stated == nil }
  var isStatementStale: Bool { stated != otherUse }
  /// Slots have become free that the queue takes for used.
  var hasFreedSlots: Bool { (pool?.use.slots ?? 0) - own.slots < stated?.slots ?? 0 }

  private var otherUse: QueueControlUse? { pool?.use.message(without: own, within: count) }

  /// Returns false if the quota allows the user no further slot.
  mutating func take(for user: ControlUser) -> Bool {
    guard let pool, pool.use.admits(user, within: pool.count) else { return false }
    pool.use.add(user, 1)
    own.add(user, 1)
    return true
  }

  mutating func release(for user: ControlUser) {
    pool?.use.add(user, -1)
    own.add(user, -1)
  }

  /// Holds a slot for the handler of a lost lease, until `endHandler`.
  mutating func linger(_ tag: UInt64, for user: ControlUser) {
    endHandler(tag)
    lingering[tag] = user
    pool?.use.add(user, 1)
  }

  mutating func endHandler(_ tag: UInt64) {
    guard !lingering.isEmpty, let user = lingering.removeValue(forKey: tag) else { return }
    pool?.use.add(user, -1)
  }

  mutating func state(in renewal: inout QueueRequest) {
    stated = otherUse
    renewal.controlSlots = UInt32(count)
    renewal.controlElsewhere = stated
  }
}
