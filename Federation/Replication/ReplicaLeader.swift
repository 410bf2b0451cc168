public import Base
public import Ring

/// A node as the owner of slots. It decides what each follower is sent and when, and up to which position of the node's log a
/// slot is committed.
///
/// The host hands in every write of the log in order, calls `advance` after a batch of inputs and at `wake`, and carries out
/// `effects`.
///
/// A write leaves for the followers while it is synced here. No follower counts for a write that was never handed in, as can
/// happen while a node stops. An owner that acknowledges without a quorum revokes its in-sync marks, but can do so only at the
/// followers that it reaches. If it dies before the others return, they fail over without its latest writes.
public struct ReplicaLeader: Sendable {
  /// The replication that a map asks of this node.
  public struct Plan: Sendable {
    /// The slots that each node is to follow, with their ownership epochs.
    public var slots: [NodeID: SlotTable<UInt64>] = [:]
    /// The number of followers of each slot that this node owns and serves. Followers that `slots` leaves out count too.
    public var followerCounts = SlotTable<Int>()
    /// The map's version; 0: this node waits for no quorum.
    public var layout: UInt64 = 0
    /// `RingMap.placementDigest` of this node; 0: the plan follows no map.
    public var placementDigest: UInt64 = 0
    /// Slots that commit nothing. No node follows them.
    public var held: Set<UInt16> = []
    /// The ring has several regions, so it matters which of two equal replicas wins a failover.
    public var levelsRanks = false
    /// The nodes of other regions.
    public var far: Set<NodeID> = []
    public init() {}
  }

  /// Names a request for its result.
  public struct CallID: Hashable, Sendable {
    public let follower: NodeID
    let attempt: UInt64
    let number: UInt64
  }

  public enum Effect: Sendable {
    /// Send the request. Its result goes to `receiveAnswer` or `receiveFault`.
    case send(ReplicaRequest, CallID)
    /// Send the batch on the follower's bulk connection. Its result goes to `receiveParcels`.
    case sendParcels(ParcelBatch, number: UInt64, to: NodeID)
    /// The value of `sendAhead` may be written.
    case sentAhead(token: UInt64)
    /// Read the disk for a follower, after every write that was handed in is visible.
    case read(ReplicaRead, for: NodeID)
    /// A quorum has all changes of each slot up to its position.
    case committed([SlotWatermark])
    /// The wait of `confirm` has ended; false: one of its slots has another owner.
    case confirmed(waiter: UInt64, Bool)
    /// The follower has the slot's seal on its disk.
    case sealed(UInt16)
    /// The follower refuses replication for a new reason.
    case refused(by: NodeID, String)
  }

  public var effects: [Effect] = []
  /// The time at which `advance` has more to do.
  public private(set) var wake = Instant.distantFuture
  public private(set) var followers: [FollowerLink] = []
  public private(set) var plan = Plan()
  /// The position of the log up to which the senders have all changes. It never goes back.
  public private(set) var position: UInt64 = 0
  /// While the disk hangs the followers hear nothing, so that the slots fail over.
  public var isDiskHung = false
  /// False: every slot that is not held commits alone (`cluster.majority`).
  public let waitsForQuorum: Bool

  private let blankSender: ReplicaSender
  /// The indexes in `followers` of each slot's followers.
  private var listeners = SlotTable<[Int]>()
  private var waits = CommitWaits()
  /// Whether an input may have moved a quorum since the last `advance`.
  private var hasNews = false
  private var lastHeader: ReplicaRequest.Header
  private var lastAttempt: UInt64 = 0
  private var lastLink: UInt64 = 0
  /// The values that are on their way to a quorum, oldest first.
  private var valuesAhead: [(token: UInt64, slot: UInt16)] = []
  /// Memory for the votes on one slot.
  private var votes: [ReplicaVote] = []

  /// `run` names this process, and `incarnation` orders it behind the node's earlier ones.
  public init(
    run: UInt64, incarnation: UInt64, waitsForQuorum: Bool, sender: ReplicaSender = ReplicaSender()
  ) {
    lastHeader = ReplicaRequest.Header(run: run, incarnation: incarnation, number: 0)
    self.waitsForQuorum = waitsForQuorum
    blankSender = sender
  }

  /// Counts the slots in which writes or requests wait for a quorum.
  public var waitingSlotCount: Int { waits.slotCount }

  public func followers(of slot: UInt16) -> [FollowerLink] {
    (listeners[slot] ?? []).map { followers[$0] }
  }

  // MARK: the map

  /// Takes a plan, before any write that follows from its map.
  public mutating func receive(_ next: Plan) {
    plan = next
    followers.removeAll { next.slots[$0.id] == nil && $0.sender.wantedCount == 0 && !$0.isCalling }
    for id in next.slots.keys.sorted() where index(of: id) == nil {
      lastAttempt += 1
      lastLink += 1
      var sender: ReplicaSender = blankSender
      sender.queue.parcels = ParcelSender(link: lastLink)
      followers.append(FollowerLink(id, sender: sender, attempt: lastAttempt))
    }
    for at in followers.indices {
      followers[at].link.isInOtherRegion = next.far.contains(followers[at].id)
      followers[at].sender.position = position
      followers[at].sender.receiveWanted(next.slots[followers[at].id] ?? [:])
    }
    indexListeners()
    waits.receiveOwned { next.followerCounts[$0] != nil }
    hasNews = true
  }

  private mutating func indexListeners() {
    listeners = SlotTable()
    for (at, follower) in followers.enumerated() {
      for slot in follower.sender.wantedSlots {
        if listeners[slot] == nil { listeners[slot] = [at] } else { listeners[slot]!.append(at) }
      }
    }
  }

  private func index(of id: NodeID) -> Int? { followers.firstIndex { $0.id == id } }

  /// Ends the waits in slots that have another owner.
  public mutating func abandon(_ slots: [UInt16]) {
    for waiter in waits.abandon(slots) { effects.append(.confirmed(waiter: waiter, false)) }
  }

  // MARK: the log

  /// Begins the write that ends at this position, or notes that the log has come so far without a change of any slot.
  public mutating func receivePosition(_ next: UInt64) {
    guard next > position else { return }
    position = next
    for at in followers.indices { followers[at].sender.position = next }
    // Without a quorum to wait for, no answer will come that commits the write.
    hasNews = true
  }

  /// Announces the size of the current write. `endWrite` follows its operations.
  public mutating func beginWrite(bytes: Int) {
    for at in followers.indices { followers[at].sender.queue.beginWrite(bytes: bytes) }
  }

  /// `tenant`: the one whose share of a slow link a slot uses, if it is known.
  public mutating func endWrite(tenant: (UInt16) -> TenantID?) {
    for at in followers.indices { followers[at].sender.endWrite(tenant: tenant) }
  }

  /// Announces operations of the current write on a slot. `isAwaited`: the slot's shard waits for their watermark.
  public mutating func beginChanges(of slot: UInt16, isAwaited: Bool, at now: Instant) {
    if isAwaited {
      waits.addWrite(to: slot, at: position, isOwned: plan.followerCounts[slot] != nil)
    }
    guard let all = listeners[slot] else { return }
    if all.count == 2 {
      let quicker = all[
        followers[all[0]].delay(at: now) <= followers[all[1]].delay(at: now) ? 0 : 1]
      followers[quicker].pace.isNeeded = true
      // The follower with the last write wins a failover, so one that declines slots must not have it alone.
      if followers[quicker].sender.isInSync(slot), !followers[quicker].health.declinesSlots {
        return
      }
    }
    for at in all { followers[at].pace.isNeeded = true }
  }

  /// Takes an operation of the current write, after `beginChanges`.
  public mutating func receiveChange(
    of slot: UInt16, _ operation: UnsafeRawBufferPointer, isSynced: Bool
  ) {
    guard let all = listeners[slot] else { return }
    for at in all {
      unsafe followers[at].sender.receiveChange(of: slot, operation, isSynced: isSynced)
    }
  }

  /// Takes note that the host has dropped the writes up to a position: every replica is compared anew.
  public mutating func receiveGap(through end: UInt64) {
    receivePosition(end)
    for at in followers.indices { followers[at].sender.overflow() }
    for slot in plan.followerCounts.keys { waits.addWrite(to: slot, at: end, isOwned: true) }
  }

  /// Waits until a quorum of each slot has a position of the log; position 0 asks for a quorum of in-sync replicas. Slots that
  /// this node does not serve are left out, unless it serves none of them.
  public mutating func confirm(_ slots: [UInt16], at asked: UInt64, waiter: UInt64) {
    let served = slots.filter { plan.followerCounts[$0] != nil }
    if served.isEmpty { return effects.append(.confirmed(waiter: waiter, slots.isEmpty)) }
    receivePosition(asked)
    waits.add(waiter, for: served, position: asked)
    hasNews = true
  }

  public mutating func cancel(waiter: UInt64) { waits.remove(waiter) }

  // MARK: values ahead of their writes

  /// The bytes that the slowest working link carries without delaying other writes; nil: no link limits them.
  public var window: Int? {
    var least: Int?
    for at in followers.indices where followers[at].health.problem.isEmpty {
      if let bytes = followers[at].sender.queue.window { least = min(least ?? bytes, bytes) }
    }
    return least
  }

  /// Whether a follower has the slot's writes up to `position`, also where no quorum is awaited.
  public func isCopied(_ slot: UInt16, through position: UInt64) -> Bool {
    (listeners[slot] ?? []).contains {
      if case .has(let reached) = followers[$0].vote(on: slot) {
        reached >= position
      } else {
        false
      }
    }
  }

  /// The slots whose writers must wait, as a working follower could not take the other follower's place in time.
  public func laggingSlots(at now: Instant) -> Set<UInt16> {
    var slots: Set<UInt16> = []
    for at in followers.indices where followers[at].sender.queue.lags {
      for slot in followers[at].sender.queue.backloggedSlots
      where listeners[slot]?.count ?? 0 > 1 && followers[at].lags(in: slot, at: now) {
        slots.insert(slot)
      }
    }
    return slots
  }

  /// Sends bytes to the slot's followers before they are written, so that their write commits as fast as a small one.
  /// `sentAhead` follows once every working follower has them and does not lag, and a quorum has them or will not get them.
  public mutating func sendAhead(_ value: ValueAhead) {
    for at in listeners[value.slot] ?? []
    where value.data.count >= Limits.aheadLeastBytes
      && followers[at].sender.queue.window != nil && followers[at].health.problem.isEmpty
      && followers[at].sender.slots[value.slot]?.phase == .inSync
    {
      followers[at].sender.queue.sendAhead(value)
    }
    valuesAhead.append((value.token, value.slot))
    hasNews = true
  }

  /// Stops sending a value that will not be written.
  public mutating func recall(_ token: UInt64) {
    for at in followers.indices { followers[at].sender.queue.recall(token) }
    hasNews = true
  }

  private mutating func releaseValues(at now: Instant) {
    for (token, slot) in exchange(&valuesAhead, with: []) {
      let following: [Int] = listeners[slot] ?? []
      var missing: Int = following.count > 1 ? ReplicaVote.needed(of: following.count) : 0
      var isUnderWay: Bool = false
      var isAwaited: Bool = false
      for at in following {
        guard let isReady = followers[at].isReady(for: token, in: slot, at: now) else { continue }
        if isReady { missing -= 1 } else { isUnderWay = true }
        if !isReady, following.count > 1, !followers[at].isStalled(at: now) { isAwaited = true }
      }
      if isAwaited || missing > 0 && isUnderWay {
        valuesAhead.append((token, slot))
        continue
      }
      for at in followers.indices { followers[at].sender.queue.expectWrite(of: token, in: slot) }
      effects.append(.sentAhead(token: token))
    }
  }

  // MARK: followers' results

  /// Takes a follower's word that a request is still arriving.
  public mutating func receiveProgress(from id: NodeID, at now: Instant) {
    if let at = index(of: id) { followers[at].receiveProgress(at: now) }
  }

  public mutating func receiveParcels(
    _ number: UInt64, of id: NodeID, isTaken: Bool, at now: Instant
  ) {
    if let at = index(of: id) { followers[at].receiveParcels(number, isTaken: isTaken, at: now) }
    hasNews = true
  }

  public mutating func receiveAnswer(_ answer: ReplicaAnswer, to call: CallID, at now: Instant) {
    guard let at = index(of: call.follower), followers[at].attempt == call.attempt else { return }
    var reads: [ReplicaRead] = []
    followers[at].silentTicks = 0
    followers[at].receive(answer, to: call.number, at: now, into: &reads)
    for read in reads { effects.append(.read(read, for: call.follower)) }
    for slot in followers[at].seals where followers[at].sender.isSealed(slot) {
      followers[at].seals.remove(slot)
      effects.append(.sealed(slot))
    }
    hasNews = true
  }

  public mutating func receiveFault(_ fault: Fault, of call: CallID, at now: Instant) {
    guard let at = index(of: call.follower), followers[at].attempt == call.attempt else { return }
    if !fault.isSilence { followers[at].silentTicks = 0 }
    let before = followers[at].health.problem
    lastAttempt += 1
    hasNews = true
    if followers[at].receive(fault, nextAttempt: lastAttempt, at: now) {
      let problem = followers[at].health.problem
      if problem != before { effects.append(.refused(by: call.follower, problem)) }
    } else if followers[at].sender.wantedCount == 0 {
      // The node follows nothing any more, and may be gone.
      followers.remove(at: at)
      indexListeners()
    }
  }

  // MARK: the disk's results

  /// Answers a `read` of a follower.
  public mutating func receiveRead(
    _ result: ReplicaReadResult, ticket: UInt64, for id: NodeID, at now: Instant
  ) {
    guard let at = index(of: id) else { return }
    var reads: [ReplicaRead] = []
    switch result {
    case .starts(let starts, let holdings):
      let starts = guarding(starts, of: holdings, on: id)
      followers[at].sender.receiveStarts(starts, ticket: ticket, at: now, into: &reads)
    case .log(let rows, let through, let isNear):
      followers[at].sender.receiveLog(
        rows, through: through, isNear: isNear, ticket: ticket, into: &reads)
    case .state(let parts, let log):
      followers[at].sender.receiveState(parts, log: log, ticket: ticket, into: &reads)
    case .failed: followers[at].sender.receiveUnread(ticket: ticket, at: now, into: &reads)
    }
    for read in reads { effects.append(.read(read, for: id)) }
    hasNews = true
  }

  /// Two replicas that differ from this disk are not replaced at once: one of them may be all there is.
  private func guarding(
    _ found: [UInt16: ReplicaStart], of holdings: [ReplicaHolding], on id: NodeID
  )
    -> [UInt16: ReplicaStart]
  {
    var starts = found
    for holding in holdings where starts[holding.slot] == .anew && holding.last > 0 {
      let isOtherReplaced = followers.contains {
        $0.id != id && $0.health.problem.isEmpty && $0.sender.isReplacing(holding.slot)
      }
      if isOtherReplaced { starts[holding.slot] = .later }
    }
    return starts
  }

  // MARK: hand-overs

  /// The vote of a hand-over's target; `missing` while the target does not answer, or has only just come back.
  public func vote(of target: NodeID, on slot: UInt16, at now: Instant) -> ReplicaVote? {
    index(of: target).map {
      followers[$0].health.isSteady(at: now) || followers[$0].isOld
        ? followers[$0].vote(on: slot) : .missing
    }
  }

  /// Seals the target's replica if it is in sync; `sealed` follows. The slot must be quiet.
  public mutating func seal(_ slot: UInt16, on target: NodeID) {
    if let at = index(of: target), followers[at].sender.seal(slot) {
      followers[at].seals.insert(slot)
    }
  }

  /// Lets the target follow the slot again.
  public mutating func unseal(_ slot: UInt16, on target: NodeID) {
    guard let at = index(of: target) else { return }
    followers[at].seals.remove(slot)
    followers[at].sender.unseal(slot)
  }

  /// Gives all in-sync replicas of these slots the same rank.
  public mutating func renewRanks(of slots: [UInt16]) {
    for at in followers.indices { followers[at].sender.renewRanks(of: slots) }
  }

  /// A replica that catches up later gets a higher rank than an equal one, so the farthest follower would inherit idle slots.
  private mutating func levelRanks() {
    var slots: Set<UInt16> = []
    for at in followers.indices {
      slots.formUnion(exchange(&followers[at].sender.caughtUp, with: []))
    }
    guard plan.levelsRanks else { return }
    let shared = slots.filter { slot in
      (listeners[slot] ?? []).count { followers[$0].sender.isInSync(slot) } > 1
    }
    renewRanks(of: shared.sorted())
  }

  // MARK: outputs

  /// Sends what is due, and reports what quorums have reached.
  public mutating func advance(at now: Instant) {
    if hasNews {
      hasNews = false
      var waits = exchange(&waits, with: CommitWaits())
      let (watermarks, waiters) = waits.release { committed($0) }
      self.waits = waits
      if !watermarks.isEmpty { effects.append(.committed(watermarks)) }
      for waiter in waiters { effects.append(.confirmed(waiter: waiter, true)) }
      if !valuesAhead.isEmpty { releaseValues(at: now) }
    }
    wake = .distantFuture
    if isDiskHung { return }
    for at in followers.indices {
      while let request = followers[at].next(at: now, after: &lastHeader, wake: &wake) {
        let call = CallID(
          follower: followers[at].id, attempt: followers[at].attempt, number: request.header.number)
        effects.append(.send(request, call))
      }
      while let (number, batch) = followers[at].nextParcels(
        run: lastHeader.run, at: now, wake: &wake)
      {
        effects.append(.sendParcels(batch, number: number, to: followers[at].id))
      }
    }
  }

  /// Returns the position that a quorum of the slot has. Without a quorum, the slot's replicas catch up before others.
  private mutating func committed(_ slot: UInt16) -> UInt64? {
    guard let count = plan.followerCounts[slot], plan.held.isEmpty || !plan.held.contains(slot)
    else { return nil }
    if !waitsForQuorum { return position }
    let following = listeners[slot] ?? []
    votes.removeAll(keepingCapacity: true)
    for at in 0..<count {
      votes.append(at < following.count ? followers[following[at]].vote(on: slot) : .missing)
    }
    if let reached = ReplicaVote.quorum(of: votes) { return min(reached, position) }
    for at in following { followers[at].sender.hurry(slot) }
    return nil
  }

  /// Returns the slots whose writes wait for a quorum that has received more of their bytes since the last call.
  public mutating func takeAdvancingSlots(at now: Instant) -> [UInt16] {
    guard followers.contains(where: { $0.hasMoved != (false, false) }) else { return [] }
    defer { for at in followers.indices { followers[at].hasMoved = (false, false) } }
    return waits.slotsWithWrites.filter { slot in
      let following: [Int] = listeners[slot] ?? []
      let working: Int = following.count { !followers[$0].isStalled(at: now) }
      return working >= ReplicaVote.needed(of: following.count)
        && following.contains { followers[$0].isAdvancing(in: slot, at: now) }
    }
  }

  /// Renews the in-sync marks; every write that was acknowledged by an earlier plan must have been handed in. Called every
  /// `Limits.replicationTickMilliseconds`.
  /// - Returns: the slots whose quorum has been silent for the hold time, again after each further one. Another node may
  ///   serve them.
  public mutating func receiveTick() -> Set<UInt16> {
    levelRanks()
    // A follower without replication is not waited for, so acknowledgements may rest on this node alone.
    let layout = followers.contains(where: \.isOld) ? 0 : plan.layout
    for at in followers.indices {
      followers[at].sender.receiveLayout(layout)
      followers[at].sender.queue.receiveTick()
      followers[at].silentTicks =
        followers[at].sender.wantedCount > 0 ? followers[at].silentTicks + 1 : 0
    }
    let timeout = Limits.publishHoldSeconds * 1_000 / Int(Limits.replicationTickMilliseconds)
    guard followers.contains(where: { $0.silentTicks > 0 && $0.silentTicks % timeout == 0 }) else {
      return []
    }
    return Set(
      plan.followerCounts.keys.filter { slot in
        let votes = followers(of: slot).map { one -> ReplicaVote in
          one.isOld ? .exempt : one.silentTicks < timeout ? .has(0) : .missing
        }
        return ReplicaVote.quorum(of: votes) == nil
      })
  }
}

extension Fault {
  /// Whether a call has ended without a word from the node.
  public var isSilence: Bool { code == .unreachable || code == .deadlineExceeded }
}
