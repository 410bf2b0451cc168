import Base

/// Shares a worker's slots among its queues, in round-robin order.
///
/// Each queue is offered all slots, so a call costs no message to the other queues. A lease that finds no slot waits briefly.
/// Then it goes back, and its queue gets a lower offer and is owed a turn. In that turn a slot stays free until the queue has
/// answered, as a nearer queue would otherwise always fill it first.
///
/// Dividing the slots among the queues would leave some idle, and exact offers would send a message between regions for each
/// local call. A lease that goes back uses no attempt, unless the worker crashes meanwhile. Nested calls go first only within
/// their own queue. A deadlock across queues can take a few seconds to detect, and can fail one nested call in each.
struct SharedSlots {
  /// What one queue's engine knows of the others.
  struct Offer {
    /// The slots that the queue may fill, with those of its own cancelled handlers.
    var limit: Int
    /// The slots that are withheld for other queues.
    var busy = 0
    /// Those of `busy` whose handlers do not wait for the skill itself. While there is one, the queue is in no deadlock.
    var returning = 0
    var hasHandlersElsewhere = false
  }

  /// One queue's standing.
  struct Account {
    /// nil: the queue is offered all slots.
    fileprivate var lowered: (limit: Int, at: Instant)?
    /// The turns that the queue is owed for leases that went back.
    fileprivate var owed = 0
    /// How long the queue's leases wait for a slot.
    fileprivate var slotWait = WorkerLimits.slotWait
    fileprivate var lastTurn: UInt64 = 0
    fileprivate var reservation = Reservation()

    /// The account has no entry that can expire.
    var isAtRest: Bool { lowered == nil && owed == 0 && reservation.slots == 0 }
  }

  /// Free slots that wait for a queue's leases.
  fileprivate struct Reservation {
    var slots = 0
    var until = Instant.zero
    /// A queue answers a renewal before it fills the slots. So only the answer to a second one shows that it has no call.
    var renewalsLeft = 2
    var awaitedStamp: UInt64 = 0
  }

  var count: Int
  private var turn: UInt64 = 0
  /// When a slot was last free, or was filled.
  private var movedAt = Instant.zero

  init(count: Int) { self.count = count }

  /// Gives free slots to waiting leases, returns the leases that have waited too long, and sets each engine's offer.
  mutating func distribute(among queues: [ServedQueue], at now: Instant) {
    let lastTurn = turn
    let free = assignSlots(among: queues, at: now)
    let hasMoved = free > 0 || turn != lastTurn
    if hasMoved { movedAt = now }
    for queue in queues {
      if hasMoved { raiseLimit(of: queue, free: free, at: now) }
      let overdue = queue.engine.countWaiting(for: queue.account.slotWait, at: now)
      // A worker that stays full says so in its next renewals, or a call would try all such workers in turn.
      if overdue > 0 || now - movedAt >= WorkerLimits.slotWait {
        queue.account.lowered = (queue.claimedSlots + queue.engine.waitingCount - overdue, now)
        queue.account.owed = min(queue.account.owed + overdue, max(count / queues.count, 1))
      }
      queue.engine.offer = offer(to: queue, among: queues, at: now)
      queue.engine.giveBackWaiting(overdue, at: now)
      announceReservation(to: queue, at: now)
    }
  }

  /// Returns the slots that stay free.
  private mutating func assignSlots(among queues: [ServedQueue], at now: Instant) -> Int {
    var isIsolating: Bool { queues.contains { $0.engine.isolatesCall(at: now) } }
    var free = count
    for queue in queues {
      while queue.account.reservation.slots > 0, queue.engine.waitingCount > 0, !isIsolating {
        queue.account.reservation.slots -= 1
        queue.assignSlot()
        turn += 1
      }
      expireClaims(of: queue, at: now)
      free -= queue.claimedSlots
    }
    while free > 0, !isIsolating {
      let wanting = queues.lazy.filter { $0.engine.waitingCount > 0 || $0.account.owed > 0 }
      guard let next = wanting.min(by: { $0.account.lastTurn < $1.account.lastTurn }) else {
        return free
      }
      free -= 1
      turn += 1
      next.account.lastTurn = turn
      next.account.owed = max(next.account.owed - 1, 0)
      if next.engine.waitingCount > 0 {
        next.assignSlot()
      } else {
        next.account.reservation = Reservation(
          slots: next.account.reservation.slots + 1, until: now + WorkerLimits.reservation)
      }
    }
    return 0
  }

  private func expireClaims(of queue: ServedQueue, at now: Instant) {
    if !queue.engine.acceptsCalls || !queue.isReachable(at: now) { queue.account.owed = 0 }
    let reservation = queue.account.reservation
    guard reservation.slots > 0 else { return }
    let hasNoCall =
      reservation.renewalsLeft == 0 && queue.engine.confirmed >= reservation.awaitedStamp
    if hasNoCall { queue.noteMissedTurn(at: now) }
    if hasNoCall || now >= reservation.until || !queue.engine.channel.isOpen {
      queue.account.reservation = Reservation()
      queue.account.owed = 0
    }
  }

  private func announceReservation(to queue: ServedQueue, at now: Instant) {
    let reservation = queue.account.reservation
    guard reservation.slots > 0, reservation.renewalsLeft > 0,
      queue.engine.confirmed >= reservation.awaitedStamp
    else { return }
    queue.account.reservation.renewalsLeft -= 1
    queue.account.reservation.awaitedStamp = queue.engine.renew(at: now)
  }

  private func raiseLimit(of queue: ServedQueue, free: Int, at now: Instant) {
    guard let lowered = queue.account.lowered else { return }
    // Only a lease shows that a queue has calls, so a queue that is owed nothing may send one more.
    let further = queue.account.owed > 0 ? 0 : max(free, 1)
    let limit = max(lowered.limit, queue.claimedSlots + further)
    let isOver = limit >= count || now - lowered.at >= WorkerLimits.loweredOffer
    queue.account.lowered = isOver ? nil : (limit, lowered.at)
  }

  private func offer(to queue: ServedQueue, among queues: [ServedQueue], at now: Instant) -> Offer {
    let others = queues.lazy.filter { $0 !== queue }
    var offer = Offer(limit: min(queue.account.lowered?.limit ?? count, count))
    if queue.engine.isolatesCall(at: now) {
      offer.hasHandlersElsewhere = others.contains { $0.engine.activeCount > 0 }
    }
    guard offer.limit < count else { return offer }
    let stuck = others.reduce(0) { $0 + $1.engine.countStuckHandlers(at: now) }
    let blocked = others.reduce(0) { $0 + min($1.blockedHandlers, $1.engine.activeCount) }
    offer.busy = max(count - offer.limit - stuck, 0)
    offer.returning = max(offer.busy - blocked, 0)
    return offer
  }
}

extension ServedQueue {
  fileprivate var claimedSlots: Int { engine.usedSlots + account.reservation.slots }

  fileprivate func assignSlot() {
    account.slotWait = WorkerLimits.slotWait
    engine.assignSlot()
  }

  /// The queue had no call in its turn, so another worker may be holding the call that went back. With a constant wait, that call
  /// can circle among full workers in step with their handlers, and miss every turn. Jitter breaks the cycle.
  fileprivate func noteMissedTurn(at now: Instant) {
    let jitter = splitMix(id ^ UInt64(truncatingIfNeeded: now.nanoseconds))
    account.slotWait = jitter.isMultiple(of: 2) ? .seconds(0) : WorkerLimits.longSlotWait
  }
}
