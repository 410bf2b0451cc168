/// A follower's part in the majority of one slot.
public enum CopyVote: Sendable, Equatable {
  /// The follower has a whole copy with all changes up to this position of the owner's log.
  case has(UInt64)
  /// The follower has not confirmed a whole copy.
  case missing
  /// The follower answers, and its copy is being built from nothing.
  case learner
  /// The follower keeps no copy for this owner: its version has none, or the owner was restored from an older backup.
  case exempt

  /// Returns the position up to which a majority of a slot's copies, the owner's counted, has all changes; nil: no majority
  /// has a whole copy. Two copies have no majority that outlives a node, so the second one is not waited for. Neither are
  /// followers that are all learners: a large archive would be out of service for as long as its first copy takes.
  public static func majority(of votes: [CopyVote]) -> UInt64? {
    var (followers, learners) = (0, 0)
    var highest: UInt64?
    for vote in votes where vote != .exempt {
      followers += 1
      if vote == .learner { learners += 1 }
      if case .has(let position) = vote { highest = max(highest ?? 0, position) }
    }
    if followers < 2 || learners == followers { return .max }
    let needed = needed(of: followers)
    if needed == 1 { return highest }
    let positions = votes.compactMap { vote -> UInt64? in
      if case .has(let position) = vote { position } else { nil }
    }
    return positions.count < needed ? nil : positions.sorted(by: >)[needed - 1]
  }

  /// Returns the number of followers that make a majority with their owner.
  static func needed(of followers: Int) -> Int { (followers + 1) / 2 }
}

/// Requests that wait for majorities, in a queue for each slot: a slot without one costs the others one comparison.
public struct CopyQuorum: Sendable {
  /// Slots of one waiter that have reached their majority.
  public struct Release: Sendable, Equatable {
    public var waiter: UInt64
    public var slots: [UInt16]
  }
  /// Ascending by position. No queue is empty.
  private var queues = SlotTable<[(position: UInt64, waiter: UInt64)]>()

  public init() {}

  /// Counts the slots in which a request waits.
  public var slotCount: Int { queues.count }

  public mutating func add(_ waiter: UInt64, for slots: [UInt16], position: UInt64) {
    for slot in slots {
      if queues[slot] == nil {
        queues[slot] = [(position, waiter)]
      } else {
        let before = queues[slot]!.lastIndex { $0.position <= position }
        queues[slot]!.insert((position, waiter), at: (before ?? -1) + 1)
      }
    }
  }

  public mutating func remove(_ waiter: UInt64, from slots: [UInt16]) {
    for slot in slots {
      queues[slot]?.removeAll { $0.waiter == waiter }
      if queues[slot]?.isEmpty == true { queues[slot] = nil }
    }
  }

  /// Removes the waits of a slot, and returns their waiters.
  public mutating func removeAll(of slot: UInt16) -> [UInt64] {
    queues[slot].take()?.map(\.waiter) ?? []
  }

  /// Removes and returns the waits that `majority` covers, ascending by waiter. `among`: nil is every slot.
  public mutating func release(
    among slots: [UInt16]? = nil, majority: (UInt16) -> UInt64?
  ) -> [Release] {
    var released: [(waiter: UInt64, slot: UInt16)] = []
    for slot in slots ?? queues.keys.sorted() {
      guard let position = majority(slot), let queue = queues[slot] else { continue }
      let due = queue.prefix { $0.position <= position }
      if due.isEmpty { continue }
      for wait in due { released.append((wait.waiter, slot)) }
      queues[slot] = due.count == queue.count ? nil : Array(queue[due.count...])
    }
    released.sort { $0.waiter < $1.waiter }
    var all: [Release] = []
    for (waiter, slot) in released {
      if all.last?.waiter != waiter { all.append(Release(waiter: waiter, slots: [])) }
      all[all.count - 1].slots.append(slot)
    }
    return all
  }
}
