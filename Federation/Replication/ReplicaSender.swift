public import Base
public import Ring

/// Keeps replicas of slots on one other node: what that one lacks of each slot, and then every change, in order. A value: its
/// host reads the disk, hands in the changes as they are written here, and sends each request until it is taken.
///
/// A slot is copied while it changes. Its log is sent first, by index, as records never change. For the rest the slot's changes
/// are held from a moment on, and everything that is read after that moment goes out in front of them. To make a change once
/// more does no harm, so the replica is exact when the held changes have been made.
///
/// A claim's answer has the end of the follower's log, with a hash of its last entry. If this disk has the same entry,
/// replication resumes there, and otherwise the replica is rebuilt. The rows beside the log are replaced in one write up to
/// `Limits.replicationRequestBytes`. With more, losing this disk between two requests can leave no usable replica.
public struct ReplicaSender: Sendable {
  enum Phase: Equatable {
    /// To be claimed, not before this time.
    case waiting(Instant)
    /// The claim is on its way.
    case claimed
    /// The disk is asked where to begin, under this ticket. Changes are held.
    case comparing(UInt64)
    /// The log is read behind this index.
    case copying(after: UInt64, anew: Bool)
    /// The rest is read. Changes are held.
    case joining
    case inSync
    /// The replica is newer than the disk here, and left alone.
    case newer
    /// The slot is being handed over to the node: nothing more is sent, whatever happens, until `unseal`.
    case sealed(isTaken: Bool)
  }
  struct Slot {
    var epoch: UInt64
    var phase: Phase
    var isFresh = false
    /// The node has said that it has the in-sync replica.
    var isConfirmed = false
    /// The position of the last write that changed the slot.
    var lastChange: UInt64 = 0
    /// The node answered the claim without a replica that could be served.
    var isPartial = false
    /// The node answered the claim with a replica that could win a failover.
    var isMarked = false
    /// The replica is being built from nothing, page by page, or waits for that.
    var isLearner = false
    /// Claims in a row that the node put off.
    var refusals: Int64 = 0
  }

  private(set) var slots = SlotTable<Slot>()
  /// The changes of slots that are being compared or joined.
  private var held: [UInt16: OperationPieces] = [:]
  /// The last page of a joining slot's log, which goes out together with the other rows.
  private var lastPages: [UInt16: ReplicaStep] = [:]
  /// Those that wait to be claimed.
  private var unclaimed: Set<UInt16> = []
  /// The time of the earliest claim that waits.
  public private(set) var nextClaim = Instant.distantFuture
  /// The position of this node's log up to which changes were handed in.
  public var position: UInt64 = 0
  /// The positions up to which changes are sent, and taken, but for deferred ones. `takenPosition <= sentPosition <= position`.
  private var sentPosition: UInt64 = 0
  private var takenPosition: UInt64 = 0
  /// The position of the last change that must be synced.
  private var syncPosition: UInt64 = 0
  /// Slots that requests wait for: their logs are read first.
  private var urgent: Set<UInt16> = []
  var queue: StepQueue
  private var heldBytes = 0
  /// `sentPosition` as of each request in flight, oldest first.
  private var inFlight: [UInt64] = []
  /// The request in flight has more than complete changes, so no other may follow it yet.
  private var isExclusive = false
  /// The slots of claims that are under way.
  private var asked: Set<UInt16> = []
  /// The slots whose replicas are in sync with the request that is under way.
  private var ending: [UInt16] = []
  /// The slots that are sealed with that request.
  private var sealing: Set<UInt16> = []
  /// The map version that in-sync replicas are marked in sync with; nil: not known yet.
  private var layout: UInt64?
  /// The follower's process.
  private(set) var run: UInt64 = 0
  /// Slots whose log is to be read; one at a time is.
  private var toRead: [UInt16] = []
  private var reading: (slot: UInt16, ticket: UInt64)?
  private var lastTicket: UInt64 = 0
  /// How often steps were dropped, as too many waited.
  public private(set) var overflows = 0

  private let pageBytes: Int
  private let requestBytes: Int
  private let waitingMost: Int
  /// The slots whose replicas have got in sync since the leader last emptied this set.
  var caughtUp: Set<UInt16> = []

  public init(
    pageBytes: Int = Limits.replicationPageBytes,
    requestBytes: Int = Limits.replicationRequestBytes,
    waitingBytes: Int = Limits.replicationWaitingBytes
  ) {
    self.pageBytes = pageBytes
    queue = StepQueue(pageBytes: pageBytes)
    self.requestBytes = requestBytes
    waitingMost = waitingBytes
  }

  // MARK: facts

  /// Slots of which the node has an in-sync replica.
  public var inSyncCount: Int { slots.values.count { $0.isConfirmed } }
  public var wantedCount: Int { slots.count }
  /// Bytes that wait to be sent.
  public var waitingBytes: Int { queue.bytes + heldBytes }
  /// Whether changes wait, less than a page of them, and no other step.
  public var hasFewChanges: Bool { queue.hasFewChanges }
  public var wantedSlots: [UInt16] { slots.keys }
  /// A replica that the node had is being replaced as a whole.
  public func isReplacing(_ slot: UInt16) -> Bool {
    slots[slot].map { $0.isFresh && !$0.isConfirmed && $0.phase != .newer } ?? false
  }
  public func isInSync(_ slot: UInt16) -> Bool { slots[slot]?.isConfirmed == true }
  /// Whether the node has the seal on its disk, behind all changes of the slot.
  public func isSealed(_ slot: UInt16) -> Bool { slots[slot]?.phase == .sealed(isTaken: true) }

  /// Returns the node's part in the slot's quorum. The vote never passes `position`: a later write may have changed the slot.
  public func vote(on slot: UInt16) -> ReplicaVote {
    guard let state = slots[slot] else { return .missing }
    if state.isConfirmed {
      if let deferred = queue.firstUnconfirmed(of: slot) {
        return .has(min(deferred - 1, takenPosition))
      }
      return .has(state.lastChange <= takenPosition ? position : takenPosition)
    }
    if state.phase == .newer { return .exempt }
    return state.isLearner ? .learner : .missing
  }

  /// Brings the slot's replica up before the replicas that no request waits for.
  public mutating func hurry(_ slot: UInt16) {
    if slots[slot]?.isConfirmed == false { urgent.insert(slot) }
  }

  // MARK: hand-overs

  /// Ends the changes of a slot whose copy is in sync. Returns false when the replica is not.
  public mutating func seal(_ slot: UInt16) -> Bool {
    guard slots[slot]?.phase == .inSync, isInSync(slot) else { return false }
    slots[slot]!.phase = .sealed(isTaken: false)
    put(.seal(slot))
    return true
  }

  /// Claims a sealed slot again, as its hand-over has failed.
  public mutating func unseal(_ slot: UInt16) {
    guard case .sealed = slots[slot]?.phase else { return }
    slots[slot]!.phase = .inSync
    restart([slot], at: .zero)
  }

  // MARK: from the map

  /// The slots that the node is to follow, with their ownership epochs.
  public mutating func receiveWanted(_ wanted: SlotTable<UInt64>) {
    let gone = Set(slots.keys.filter { wanted[$0] != slots[$0]?.epoch })
    for slot in gone {
      if case .sealed = slots[slot]!.phase { slots[slot]!.phase = .inSync }
    }
    restart(gone, at: .zero)
    urgent.subtract(gone)
    for slot in gone {
      slots[slot] = nil
      unclaimed.remove(slot)
    }
    for (slot, epoch) in wanted where slots[slot] == nil {
      slots[slot] = Slot(epoch: epoch, phase: .waiting(.zero))
      nextClaim = .zero
      unclaimed.insert(slot)
    }
  }

  /// Marks the in-sync replicas, and each that gets in sync. All acknowledged changes must have been handed in.
  /// `next`: the version of the map whose followers are waited for; 0: this node acknowledges alone.
  public mutating func receiveLayout(_ next: UInt64) {
    guard exchange(&layout, with: next) != next else { return }
    for slot in slots.keys.sorted() where slots[slot]?.phase == .inSync { putMark(slot) }
  }

  private mutating func putMark(_ slot: UInt16) {
    if let layout { put(.mark(slot, layout: layout)) }
  }

  /// Ends the reads and the steps of slots.
  private mutating func drop(_ gone: Set<UInt16>) {
    toRead.removeAll(where: gone.contains)
    if let slot = reading?.slot, gone.contains(slot) { reading = nil }
    asked.subtract(gone)
    let followed: Set<UInt16> = gone.filter {
      if case .waiting = slots[$0]?.phase { false } else { true }
    }
    queue.drop(gone, followed: followed)
  }

  /// Begins slots anew, at this time at the earliest. Sealed slots only stop counting: the map may name the node as their
  /// owner at any moment, so their replicas must stay as they are.
  private mutating func restart(_ all: Set<UInt16>, at time: Instant) {
    sealing.subtract(all)
    var some = all
    for slot in all {
      guard case .sealed = slots[slot]?.phase else { continue }
      slots[slot]!.isConfirmed = false
      some.remove(slot)
    }
    if some.isEmpty { return }
    nextClaim = min(nextClaim, time)
    drop(some)
    for slot in some where slots[slot] != nil {
      _ = takeHeld(slot)
      slots[slot]!.phase = .waiting(time)
      slots[slot]!.isConfirmed = false
      slots[slot]!.isFresh = false
      slots[slot]!.isLearner = false
      lastPages[slot] = nil
      unclaimed.insert(slot)
    }
  }

  // MARK: from the disk

  /// Takes an operation on rows of a slot, as it was written here at `position`.
  public mutating func receiveChange(
    of slot: UInt16, _ operation: UnsafeRawBufferPointer, isSynced: Bool
  ) {
    switch slots[slot]?.phase {
    case .inSync:
      let isInStream: Bool = unsafe queue.add(operation, of: slot, at: position, isSynced: isSynced)
      slots[slot]!.lastChange = position
      if isSynced, isInStream { syncPosition = position }
    case .comparing, .joining:
      unsafe held[slot, default: OperationPieces()].append(
        operation, of: position, pageBytes: pageBytes)
      heldBytes += operation.count
    case .sealed: slots[slot]!.isConfirmed = false
    default: return
    }
    if waitingBytes > waitingMost { shed() }
  }

  /// Follows the last operation of a write. `tenant`: the one whose turns a slot's parcels take.
  mutating func endWrite(tenant: (UInt16) -> TenantID?) {
    guard queue.endWrite(tenant: tenant) else { return }
    if waitingBytes > waitingMost { shed() }
  }

  /// Has the slots with the largest backlogs catch up from the disk, so that the others stay in sync.
  private mutating func shed() {
    for slot in queue.backloggedSlots where waitingBytes > waitingMost / 4 * 3 {
      restart([slot], at: .zero)
    }
    if waitingBytes > waitingMost { overflow() } else { overflows += 1 }
  }

  /// Far too much waits for the node: everything begins anew, from what it has then.
  public mutating func overflow() {
    overflows += 1
    queue.removeAll()
    restart(Set(slots.keys), at: .zero)
  }

  /// Answers `compare`.
  public mutating func receiveStarts(
    _ starts: [UInt16: ReplicaStart], ticket: UInt64, at now: Instant,
    into effects: inout [ReplicaRead]
  ) {
    let waiting = starts.filter { $0.value == .later && slots[$0.key]?.phase == .comparing(ticket) }
    restart(Set(waiting.keys), at: now + .seconds(1))
    // Learners are not waited for, so a replica that could win a failover is none.
    for slot in waiting.keys { slots[slot]!.isLearner = !slots[slot]!.isMarked }
    for (slot, start) in starts.sorted(by: { $0.key < $1.key }) {
      guard slots[slot]?.phase == .comparing(ticket) else { continue }
      if start == .empty {
        finish(slot)
        continue
      }
      if case .read(let parts, let log, let anew) = start {
        slots[slot]!.isFresh = anew
        join(slot, after: anew ? .log(slot, [], anew: true) : nil, parts, log: log)
        continue
      }
      _ = takeHeld(slot)
      if start == .newer {
        slots[slot]!.phase = .newer
        put(.mark(slot, layout: 0))
        continue
      }
      slots[slot]!.isFresh = start == .anew
      if case .behind(let last) = start {
        slots[slot]!.phase = .copying(after: last, anew: false)
      } else {
        slots[slot]!.phase = .copying(after: 0, anew: true)
      }
      toRead.append(slot)
    }
    readNext(into: &effects)
  }

  /// Answers `readLog`. `rows`: operations that make them, up to index `through`. `isNear`: little or nothing is left.
  public mutating func receiveLog(
    _ rows: [UInt8], through: UInt64, isNear: Bool, ticket: UInt64,
    into effects: inout [ReplicaRead]
  ) {
    guard let slot = take(ticket), case .copying(_, let anew) = slots[slot]?.phase else { return }
    let page = anew || !rows.isEmpty ? ReplicaStep.log(slot, rows, anew: anew) : nil
    slots[slot]!.isLearner =
      !isNear && !slots[slot]!.isMarked && (slots[slot]!.isFresh || slots[slot]!.isPartial)
    if isNear {
      lastPages[slot] = page
      slots[slot]!.phase = .joining
      let isFresh = slots[slot]!.isFresh
      effects.append(
        .readState(slot, after: through, isFresh: isFresh, ticket: read(slot)))
    } else {
      slots[slot]!.phase = .copying(after: through, anew: false)
      if let page { queue.put(catchUp: [page], of: slot, isUrgent: urgent.contains(slot)) }
      // Urgent slots take turns, so that a large one keeps no small one waiting.
      toRead.insert(slot, at: urgent.contains(slot) ? toRead.count : 0)
      readNext(into: &effects)
    }
  }

  /// Answers `readState`. `parts`: operations that make all rows beside the log, in pieces of the size of a page. `log`: those
  /// that make the rest of the log.
  public mutating func receiveState(
    _ parts: [[UInt8]], log: [UInt8], ticket: UInt64, into effects: inout [ReplicaRead]
  ) {
    guard let slot = take(ticket), slots[slot]?.phase == .joining else { return }
    join(slot, after: lastPages.removeValue(forKey: slot), parts, log: log)
    readNext(into: &effects)
  }

  /// Queues the last page of a slot's log, and the rows that were read while its changes were held.
  private mutating func join(
    _ slot: UInt16, after page: ReplicaStep?, _ parts: [[UInt8]], log: [UInt8]
  ) {
    var steps: [ReplicaStep] = page.map { [$0] } ?? []
    if !log.isEmpty { steps.append(.log(slot, log, anew: false)) }
    for (at, part) in parts.enumerated() { steps.append(.state(slot, part, isFirst: at == 0)) }
    finish(slot, after: steps)
  }

  /// The disk gave no answer.
  public mutating func receiveUnread(
    ticket: UInt64, at now: Instant, into effects: inout [ReplicaRead]
  ) {
    var unread = Set(slots.keys.filter { slots[$0]!.phase == .comparing(ticket) })
    if let slot = take(ticket) { unread.insert(slot) }
    restart(unread, at: now + .seconds(1))
    readNext(into: &effects)
  }

  /// Begins a read of a slot.
  private mutating func read(_ slot: UInt16) -> UInt64 {
    lastTicket += 1
    reading = (slot, lastTicket)
    return lastTicket
  }

  /// Ends a read. nil: nobody waits for it any more.
  private mutating func take(_ ticket: UInt64) -> UInt16? {
    guard let slot = reading?.slot, reading?.ticket == ticket else { return nil }
    reading = nil
    return slot
  }

  /// Queues the steps with what was read last, and the changes that were held behind them.
  private mutating func finish(_ slot: UInt16, after read: [ReplicaStep] = []) {
    slots[slot]!.phase = .inSync
    let steps: [ReplicaStep] = read + takeHeld(slot)
    if !steps.isEmpty { queue.put(catchUp: steps, of: slot, isUrgent: urgent.contains(slot)) }
    put(.inSync(slot, position: position))
    putMark(slot)
    slots[slot]!.isLearner = false
    urgent.remove(slot)
  }

  private mutating func takeHeld(_ slot: UInt16) -> [ReplicaStep] {
    guard var pieces = held.removeValue(forKey: slot) else { return [] }
    heldBytes -= pieces.bytes
    return pieces.take()
  }

  mutating func put(_ step: ReplicaStep) { queue.put(step) }

  /// Has the next slot read, unless the node has enough to take. An urgent slot does not wait for the parcels of a few others.
  private mutating func readNext(into effects: inout [ReplicaRead]) {
    guard reading == nil, queue.queuedBytes < requestBytes, !toRead.isEmpty else { return }
    var next: Int?
    if !urgent.isEmpty, queue.catchUpBytes < 4 * requestBytes {
      next = toRead.firstIndex { urgent.contains($0) && !queue.hasBacklog($0) }
    }
    if next == nil, queue.catchUpBytes < requestBytes {
      next = toRead.firstIndex { !queue.hasBacklog($0) } ?? 0
    }
    guard let next else { return }
    let slot = toRead.remove(at: next)
    guard case .copying(let after, _) = slots[slot]?.phase else {
      return readNext(into: &effects)
    }
    effects.append(.readLog(slot, after: after, ticket: read(slot)))
  }

  // MARK: to the node

  /// Whether complete changes are next to go, behind requests in flight that have nothing else.
  var mayPipeline: Bool { !isExclusive && queue.beginsWithCompleteChanges }

  /// Returns the next request; nil: it must wait for those in flight, or there are no steps and `evenEmpty` is false.
  public mutating func next(at now: Instant, evenEmpty: Bool = false) -> ReplicaRequest? {
    if inFlight.isEmpty, nextClaim <= now { claimDue(at: now) }
    // Changes that never cease must not keep a claim waiting.
    guard inFlight.isEmpty || mayPipeline && now < nextClaim else { return nil }
    if queue.readyBytes == 0, !evenEmpty { return nil }
    var request: ReplicaRequest = queue.nextRequest(bytes: requestBytes)
    if syncPosition > sentPosition { request.isSynced = true }
    isExclusive = !request.steps.allSatisfy(\.isCompleteChanges)
    for step in request.steps {
      switch step {
      case .claim(let slot, _): asked.insert(slot)
      case .inSync(let slot, let position):
        ending.append(slot)
        sentPosition = max(sentPosition, position)
        // Writes that wait for the replica may have asked for a sync.
        request.isSynced = true
      case .seal(let slot):
        sealing.insert(slot)
        request.isSynced = true
      case .mark: request.isSynced = true
      case .changes(_, let hasMore, let position):
        if !hasMore { sentPosition = max(sentPosition, position) }
      case .leave, .log, .state: break
      }
    }
    invariant(sentPosition <= position, "position \(sentPosition) is sent before it is written")
    inFlight.append(sentPosition)
    return request
  }

  /// Queues the claims that are due, behind all other steps: older changes of a slot must not follow its claim.
  private mutating func claimDue(at now: Instant) {
    nextClaim = .distantFuture
    for slot in unclaimed.sorted() {
      guard case .waiting(let time) = slots[slot]?.phase else { continue }
      guard time <= now else {
        nextClaim = min(nextClaim, time)
        continue
      }
      unclaimed.remove(slot)
      slots[slot]!.phase = .claimed
      put(.claim(slot, epoch: slots[slot]!.epoch))
    }
  }

  /// Takes the answer to the oldest request in flight. `run`: the node's process. `holdings`: answers to claims, and slots that
  /// the node does not follow. `passedOver`: slots whose changes the node did not make.
  public mutating func receiveTaken(
    run next: UInt64, _ holdings: [ReplicaHolding], passedOver: [UInt16] = [], at now: Instant,
    into effects: inout [ReplicaRead]
  ) {
    invariant(!inFlight.isEmpty, "an answer without a request")
    takenPosition = inFlight.removeFirst()
    queue.endRequest()
    isExclusive = false
    for slot in ending where slots[slot]?.phase == .inSync {
      if !slots[slot]!.isConfirmed { caughtUp.insert(slot) }
      slots[slot]!.isConfirmed = true
      slots[slot]!.refusals = 0
    }
    ending = []
    if run != next {
      // Another process of the node knows nothing of the slots that the last one followed.
      if run != 0 { restart(Set(slots.keys).subtracting(asked), at: now) }
      queue.recallAll()
      run = next
    }
    // In other phases such changes are older than the slot's claim.
    restart(Set(passedOver.filter { slots[$0]?.phase == .inSync || isInSync($0) }), at: now)
    if !holdings.isEmpty || !asked.isEmpty { receive(holdings, at: now, into: &effects) }
    for slot in sealing { slots[slot]?.phase = .sealed(isTaken: true) }
    sealing = []
    readNext(into: &effects)
  }

  private mutating func receive(
    _ holdings: [ReplicaHolding], at now: Instant, into effects: inout [ReplicaRead]
  ) {
    putOff(Set(holdings.filter(\.isLater).map(\.slot)), at: now)
    lastTicket += 1
    let answers = holdings.filter { asked.contains($0.slot) && slots[$0.slot]?.phase == .claimed }
    for answer in answers {
      slots[answer.slot]!.phase = .comparing(lastTicket)
      slots[answer.slot]!.isPartial = answer.isPartial
      slots[answer.slot]!.isMarked = answer.isMarked
    }
    putOff(asked.filter { slots[$0]?.phase == .claimed }, at: now)
    asked = []
    if !answers.isEmpty { effects.append(.compare(answers, ticket: lastTicket)) }
  }

  /// Claims slots again after a pause that grows: mostly the node's map is a few milliseconds behind.
  private mutating func putOff(_ some: Set<UInt16>, at now: Instant) {
    let bounds = Limits.replicationClaimMilliseconds
    var byPause: [Int64: Set<UInt16>] = [:]
    for slot in some {
      guard let refusals = slots[slot]?.refusals else { continue }
      let pause = min(bounds.lowerBound << refusals, bounds.upperBound)
      if pause < bounds.upperBound { slots[slot]!.refusals += 1 }
      byPause[pause, default: []].insert(slot)
    }
    for pause in byPause.keys.sorted() { restart(byPause[pause]!, at: now + .milliseconds(pause)) }
  }

  /// The request cannot be taken as it is, and is not sent again: everything begins anew, at this time.
  public mutating func receiveRefused(until time: Instant) {
    for _ in inFlight { queue.endRequest() }
    queue.recallAll()
    inFlight = []
    isExclusive = false
    asked = []
    ending = []
    queue.removeAll()
    restart(Set(slots.keys), at: time)
  }
}
