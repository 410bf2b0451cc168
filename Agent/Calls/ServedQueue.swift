package import Base
import ChannelMessages

/// A worker's state in one of its skill's queues. The tag of a lease has a meaning only within its queue.
package final class ServedQueue {
  package let name: QueueName
  /// The worker's id in this queue.
  package let id: UInt64
  package var engine: WorkerEngine
  /// The handlers of this queue's calls that wait for a call to their own skill. The host sets it before each tick.
  package var blockedHandlers = 0
  var account = SharedSlots.Account()
  /// A lane's configuration on its latest stream.
  var laneConfig: QueueConfig?
  /// Since when the lane is neither the nearest one nor listed; nil: it is one of these.
  var unlistedSince: Instant?
  /// The relay has refused the last stream.
  var isRefused = false

  init(
    _ name: QueueName, id: UInt64, leaseMilliseconds: UInt64, isLeaseDefault: Bool, slots: Int,
    label: WorkerLabel?, address: UInt64, control: ControlSlots
  ) {
    self.name = name
    self.id = id
    engine = WorkerEngine(
      name, id: id, leaseMilliseconds: leaseMilliseconds, isLeaseDefault: isLeaseDefault,
      slots: slots, label: label, address: address)
    engine.control = control
  }

  var needsTicks: Bool { engine.needsTicks || unlistedSince != nil || !account.isAtRest }

  /// A call of `engine.holds` from another module would copy the whole engine.
  package func holds(_ tag: UInt64) -> Bool { engine.holds(tag) }

  func isReachable(at now: Instant) -> Bool {
    engine.channel.isOpen && engine.silence(at: now) < WorkerLimits.unreachable
  }

  /// After a drain: the queue has confirmed it, or is unreachable and has no lease whose result could still be stored.
  func canLeave(at now: Instant) -> Bool {
    engine.isDrained || !isReachable(at: now) && !engine.hasLiveLease(at: now)
  }
}
