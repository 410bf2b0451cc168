import Base
package import ChannelMessages

/// The tenant and the caller of a control call, as hashes that are equal in all queues of a skill.
package struct ControlUser: Equatable, Sendable {
  package let tenant: UInt64
  package let caller: UInt64

  package init(tenant: UInt64, caller: UInt64) {
    self.tenant = tenant
    self.caller = caller
  }

  /// Returns nil if the lease takes an ordinary slot.
  package init?(of grant: borrowing QueueResponse) {
    guard grant.control else { return nil }
    self.init(tenant: grant.controlUsers.first ?? 0, caller: grant.controlUsers.last ?? 0)
  }
}

/// The control slots that are in use at one worker. The queue and the worker apply the same quota to them.
///
/// A caller is known by its name, so a tenant whose agents can choose their names is bound only by the tenant's share. A
/// lease in a control slot counts as running for operators, so a queue's `running` can exceed its `slots`.
package struct ControlUse: Sendable {
  package private(set) var slots: Int = 0
  /// The slots of each tenant and each caller.
  private var counts: [UInt64: Int] = [:]

  package init() {}

  init(_ message: QueueControlUse) {
    slots = min(Int(clamping: message.slots), Limits.queueSlots)
    for (user, count) in zip(message.users, message.counts).prefix(Limits.queueSlots) {
      counts[user] = min(Int(clamping: count), slots)
    }
  }

  /// Counts a slot, or with -1 frees it.
  package mutating func add(_ user: ControlUser, _ sign: Int) {
    slots += sign
    for key in [user.tenant, user.caller] {
      let count: Int = counts[key, default: 0] + sign
      counts[key] = count == 0 ? nil : count
    }
  }

  /// A caller can take three quarters of the slots that the others leave, and a tenant seven eighths.
  package func admits(_ user: ControlUser, within total: Int, beside other: ControlUse = Self())
    -> Bool
  {
    func used(by key: UInt64) -> Int { counts[key, default: 0] + other.counts[key, default: 0] }
    let free: Int = total - slots - other.slots
    return used(by: user.caller) < 3 * free && used(by: user.tenant) < 7 * free
  }

  /// Describes this use to a queue that knows only its own part; nil: there is no other use. The message names every user
  /// whom `admits` refuses although a slot is free.
  package func message(without own: ControlUse, within total: Int) -> QueueControlUse? {
    guard slots > own.slots else { return nil }
    var message: QueueControlUse = QueueControlUse(slots: UInt32(slots - own.slots))
    let threshold: Int = 2 * max(total - slots, 1)
    for user in counts.filter({ $0.value >= threshold }).keys.sorted() {
      message.users.append(user)
      message.counts.append(UInt32(counts[user, default: 0] - own.counts[user, default: 0]))
    }
    return message
  }
}
