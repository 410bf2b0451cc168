import Base
import Engine
import Loop
import Ring
import Settings

// Requests that wait until a majority of a slot's copies has a position of this node's log.
extension SlotCopies {
  struct Waiter {
    var slotsLeft: Int
    /// One of its slots will never reach a majority here.
    var isAbandoned = false
    var release: ([UInt16], _ isLast: Bool) -> Void
    /// Called when the first of its slots is abandoned.
    var fail: () -> Void
  }

  /// Decides by a map whether writes wait for majorities. Once a slot has needed one they wait for good: a failover may take
  /// just that slot, and its last writes must not be answered. From any thread.
  func noteFollowers(most: Int, ownsRestored: Bool) {
    mostFollowers.change { $0 = max($0, most) }
    if ownsRestored { hasRestoredSlots.value = true }
    isAwaited.value = needsQuorum || hasRestoredSlots.value
  }

  /// Whether an acknowledgement requires a follower. From any thread.
  var needsQuorum: Bool { waitsForFollowers && mostFollowers.value > 1 }

  /// Calls `release` with these slots, some at a time, as majorities of their copies reach the position. Never for a slot that
  /// this node does not serve. From any thread, after the write.
  func release(
    _ slots: [UInt16], at position: UInt64, _ release: @escaping @Sendable ([UInt16]) -> Void
  ) {
    loop.post { [self] in
      drain()
      add(slots, position, { some, _ in release(some) }, or: {})
    }
  }

  /// Calls `done` once majorities have the position in all of these slots that this node serves, or with a fault after the hold
  /// time. Position 0 asks for whole copies. From any thread.
  func confirm(_ slots: [UInt16], at position: UInt64, _ done: @escaping @Sendable (Fault?) -> Void)
  {
    loop.post { [self] in
      drain()
      let served = slots.filter { followerCounts[$0] != nil }
      if served.isEmpty {
        // The node has lost the slots since the request came.
        return done(slots.isEmpty ? nil : NodeEngine.ownerChanged)
      }
      let waiter = lastWaiter + 1
      let timer = loop.schedule(after: .seconds(Int64(Limits.publishHoldSeconds))) { [self] in
        quorum.remove(waiter, from: served)
        waiters[waiter] = nil
        done(NodeEngine.noMajority)
      }
      add(served, position) { [loop] _, isLast in
        guard isLast else { return }
        loop.cancel(timer)
        done(nil)
      } or: { [loop] in
        loop.cancel(timer)
        done(NodeEngine.ownerChanged)
      }
    }
  }

  /// Forgets the waits in slots that have another owner. From any thread.
  func abandon(_ slots: [UInt16]) {
    loop.post { [self] in
      for waiter in slots.flatMap({ quorum.removeAll(of: $0) }) {
        if waiters[waiter]?.isAbandoned == false { waiters[waiter]?.fail() }
        waiters[waiter]?.isAbandoned = true
        waiters[waiter]?.slotsLeft -= 1
        if waiters[waiter]?.slotsLeft == 0 { waiters[waiter] = nil }
      }
    }
  }

  private func add(
    _ slots: [UInt16], _ position: UInt64, _ release: @escaping ([UInt16], Bool) -> Void,
    or fail: @escaping () -> Void
  ) {
    lastWaiter += 1
    waiters[lastWaiter] = Waiter(slotsLeft: slots.count, release: release, fail: fail)
    quorum.add(lastWaiter, for: slots, position: position)
    releaseWaiters(among: slots)
  }

  /// Releases the waiters whose majorities stand. `among`: nil is every slot.
  func releaseWaiters(among slots: [UInt16]? = nil) {
    if waiters.isEmpty { return }
    for due in quorum.release(among: slots, majority: majority) {
      guard var waiter = waiters[due.waiter] else { continue }
      waiter.slotsLeft -= due.slots.count
      waiters[due.waiter] = waiter.slotsLeft > 0 ? waiter : nil
      waiter.release(due.slots, waiter.slotsLeft == 0 && !waiter.isAbandoned)
    }
  }

  /// Returns the position that a majority of the slot's copies has. Without a majority, the slot's copies are brought up first.
  private func majority(_ slot: UInt16) -> UInt64? {
    guard let count = followerCounts[slot], !held.contains(slot) else { return nil }
    if !waitsForFollowers { return .max }
    let following = listeners[Int(slot)]
    votes.removeAll(keepingCapacity: true)
    for at in 0..<count {
      votes.append(at < following.count ? following[at].vote(on: slot) : .missing)
    }
    let position = CopyVote.majority(of: votes)
    if position == nil { for one in following { one.sender.hurry(slot) } }
    return position
  }

  /// Ends the readers of slots whose majority has been silent for the hold time, and again after each further one. Another node
  /// may serve these slots, and readers here would wait for ever. Called at each tick.
  func endReadersIfCutOff() {
    let patience = Limits.publishHoldSeconds * 1_000 / Int(Limits.copyTickMilliseconds)
    for one in followers { one.silentTicks = one.sender.wantedCount > 0 ? one.silentTicks + 1 : 0 }
    guard followers.contains(where: { $0.silentTicks > 0 && $0.silentTicks % patience == 0 }),
      needsQuorum, node.cluster?.settings.failoverAfter.nanoseconds ?? 0 > 0
    else { return }
    let slots = Set(
      followerCounts.keys.filter { slot in
        let votes = listeners[Int(slot)].map { one -> CopyVote in
          one.isOld ? .exempt : one.silentTicks < patience ? .has(0) : .missing
        }
        return CopyVote.majority(of: votes) == nil
      })
    if slots.isEmpty { return }
    node.eachShard { shard in
      shard.engine.endReaders(of: slots, sparing: SlimHub.session)
      shard.runEffects()
    }
  }
}

extension SlotCopies.Follower {
  func vote(on slot: UInt16) -> CopyVote {
    if isOld { return .exempt }
    let vote = sender.vote(on: slot)
    return vote == .learner && !trouble.isEmpty ? .missing : vote
  }
}

extension NodeHost {
  /// The copies that writes of this node wait for; nil: writes wait for none. From any thread.
  var awaitedCopies: SlotCopies? {
    guard let copies = cluster?.copies, copies.isAwaited.value else { return nil }
    return copies
  }

  /// Gives up the writes that wait in slots which a map has taken from this node. After a hand-over there are none.
  func abandonWrites(in slots: [UInt16]) {
    guard !slots.isEmpty, let copies = awaitedCopies else { return }
    copies.abandon(slots)
    eachShard { shard in
      for slot in slots { shard.engine.abandonUnreleased(slot, at: shard.loop.now) }
      shard.runEffects()
    }
  }
}
