import AdminMessages
import Base
import BaseCrypto
import ClusterMessages
import Codec
import Engine
import Loop
import Report
import Ring
import Settings
import Store

/// Copies of this node's slots on other nodes, as far as an operator is concerned.
struct CopiesFacts: Sendable, Equatable {
  struct Follower: Sendable, Equatable {
    var wanted = 0
    var whole = 0
    var waitingBytes = 0
    /// Why it takes nothing at the moment; empty: it does.
    var trouble = ""
    /// The node does not answer, or has only just come back.
    var isAway = false
  }
  var followers: [NodeID: Follower] = [:]
  var bytesSent = 0
  var overflows = 0
  /// Slots in which requests wait for a majority.
  var slotsWaiting = 0

  var wanted: Int { followers.values.reduce(0) { $0 + $1.wanted } }
  var whole: Int { followers.values.reduce(0) { $0 + $1.whole } }
  var waitingBytes: Int { followers.values.reduce(0) { $0 + $1.waitingBytes } }
}

/// Keeps copies of this node's slots on the nodes that follow them: for each a `CopySender`, with what it asks of the disk and
/// the network. On a loop of its own, as much goes through it.
final class SlotCopies: @unchecked Sendable {
  static let method = "Copy"

  /// The copies that a map asks of this node.
  struct Wanted: Sendable {
    /// The slots that each node is to follow, with their ownership epochs.
    var slots: [NodeID: SlotTable<UInt64>] = [:]
    /// The number of followers of each slot that this node owns and serves.
    var followerCounts = SlotTable<Int>()
    /// The map's version; 0: this node waits for no majority.
    var layout: UInt64 = 0
    /// Restored slots that acknowledge nothing. No node follows them.
    var held: Set<UInt16> = []
    /// Restored slots whose replicas are left as they are.
    var undecided: Set<UInt16> = []
  }

  final class Follower: @unchecked Sendable {
    let id: NodeID
    var sender = CopySender()
    /// The request that is sent until it is taken.
    var request: [UInt8]?
    /// A call is under way, or the pause before its repetition.
    var isCalling = false
    var pace = FollowerPace()
    /// The time for which a timer is set.
    var wakeAt = Instant.distantFuture
    /// The node's version keeps no copies.
    var isOld = false
    /// Ticks since its last word. Counts no time in which this node stood still.
    var silentTicks = 0
    /// Hand-overs that wait until the node has their seal.
    var seals: [UInt16: @Sendable () -> Void] = [:]
    var health = FollowerHealth()
    init(_ id: NodeID) { self.id = id }

    var trouble: String { health.trouble }
    func isAway(at now: Instant) -> Bool {
      health.isAway(at: now, called: isCalling ? pace.lastCall : nil, hasRequest: request != nil)
    }
    /// Estimates how long the next answer takes.
    func delay(at now: Instant) -> Int64 {
      trouble.isEmpty ? pace.delay(at: now, isCalling: isCalling) : .max
    }
  }

  @safe unowned(unsafe) let node: NodeHost
  let loop: EventLoop
  /// Calls of this loop; the cluster's own calls go beside them.
  let calls: ClusterCalls
  private let run = Random.uint64() | 1
  private var lastNumber: UInt64 = 0
  private let incarnation: UInt64
  private(set) var followers: [Follower] = []
  /// The followers of each slot.
  private(set) var listeners = [[Follower]](repeating: [], count: 1 << Limits.slotBits)
  private(set) var followerCounts = SlotTable<Int>()
  private(set) var held: Set<UInt16> = []
  private(set) var undecided: Set<UInt16> = []
  var quorum = CopyQuorum()
  /// Memory for the votes on one slot.
  var votes: [CopyVote] = []
  var waiters: [UInt64: Waiter] = [:]
  var lastWaiter: UInt64 = 0
  /// Whether writes wait for majorities. From any thread.
  let isAwaited: Guarded<Bool>
  /// `cluster.majority`.
  let waitsForFollowers: Bool
  /// The most followers that a slot of this node has had in this run.
  let mostFollowers = Guarded(0)
  /// Whether this run has owned a restored slot: its writes pass the quorum's queues, so that the slot can be held.
  let hasRestoredSlots = Guarded(false)
  private var feed: CommitFeed!
  /// What the last map wants: read before write sets are looked at, as those that follow a map may delete what has left.
  private let wanted = Lock<(serial: UInt64, Wanted)>((0, Wanted()))
  private var lastSerial: UInt64 = 0
  private var layout: UInt64 = 0
  /// The position of the log up to which the senders have all changes.
  private var position: UInt64 = 0
  private var isObserving = false
  /// While the disk hangs the followers hear nothing, so that the slots fail over.
  private var isDiskHung = false
  /// The time until which the pages sent so far use up the rate.
  var paidUntil = Instant.zero
  private(set) var isOver = false
  private let isStopped = Lock(false)
  private var counted = CopiesFacts()
  let facts = Guarded(CopiesFacts())
  private var meter = ReplicationMeter()
  /// The last sample, for `posthouse check`. From any thread.
  let report = Guarded(AdminReplicationReport())
  /// Whether a slot has a whole copy wherever one is wanted. From any thread.
  let copied = Guarded(SlotTable<Bool>())

  /// `mayHold`: the first map may give this node restored slots.
  init(node: NodeHost, calls: ClusterCalls, loop: EventLoop, incarnation: UInt64, mayHold: Bool) {
    waitsForFollowers = node.settings.cluster?.majority == true
    isAwaited = Guarded(waitsForFollowers || mayHold)
    self.incarnation = incarnation
    self.node = node
    self.calls = calls
    self.loop = loop
    feed = CommitFeed { [unowned self] in loop.post { [self] in drain() } }
    loop.post { [self] in tick() }
  }

  /// From any thread. Before anything is written that follows from the map.
  func receive(_ next: Wanted) {
    wanted.withLock { $0 = ($0.serial + 1, next) }
    loop.post { [self] in takeWanted() }
  }

  /// Ends the call to a node that has started anew. A machine that lost power with a request taken resets no connection, and
  /// the call would wait for its deadline. From any thread.
  func receiveRestart(of peer: NodeID) { loop.post { [self] in calls.disconnect(peer) } }

  /// Whether the followers have everything that was written here, as far as they answer. Not from the loop.
  var isCaughtUp: Bool {
    loop.call { [self] in
      followers.allSatisfy {
        !$0.trouble.isEmpty || $0.request == nil && $0.sender.waitingBytes == 0
      }
    } ?? true
  }

  /// Before the store closes. Not from the loop.
  func stop() {
    let wasStopped = isStopped.withLock { was in
      defer { was = true }
      return was
    }
    if wasStopped { return }
    node.store.observe(nil)
    _ = loop.call { [self] in
      isOver = true
      calls.stop()
    }
    loop.post { [loop] in loop.stop() }
    loop.join()
  }

  var now: Instant { loop.now.monotonic }

  // MARK: what is wanted

  private func takeWanted() {
    guard !isOver, let (serial, next) = wanted.withLock({ $0.serial > lastSerial ? $0 : nil })
    else { return }
    lastSerial = serial
    followerCounts = next.followerCounts
    layout = next.layout
    let redecided = undecided.symmetricDifference(next.undecided)
    (held, undecided) = (next.held, next.undecided)
    followers.removeAll { next.slots[$0.id] == nil && $0.sender.wantedCount == 0 && !$0.isCalling }
    for id in next.slots.keys.sorted() where !followers.contains(where: { $0.id == id }) {
      followers.append(Follower(id))
    }
    for slot in listeners.indices { listeners[slot].removeAll(keepingCapacity: true) }
    for one in followers {
      let slots = next.slots[one.id] ?? [:]
      one.sender.position = position
      one.sender.receiveWanted(slots)
      one.sender.compareAgain(redecided)
      for slot in slots.keys { listeners[Int(slot)].append(one) }
    }
    if !isObserving, !next.slots.isEmpty { observe() }
    for one in followers { goOn(one) }
    releaseWaiters()
  }

  // MARK: changes

  /// Begins to follow the log. An empty write tells the log's position: earlier writes reach the followers with the whole copies.
  private func observe() {
    isObserving = true
    node.store.observe { [feed] entry in feed!.receive(entry) }
    node.store.submit(WriteSet(), synced: false) { [self] result in
      guard case .success(let reached) = result else { return }
      loop.post { [self] in
        drain()
        if isOver || reached <= position { return }
        advance(to: reached)
        releaseWaiters()
      }
    }
  }

  /// Hands the senders all changes that are written so far.
  func drain() {
    let batch = feed.next()
    takeWanted()
    if isOver || batch.entries.isEmpty && batch.droppedThrough == nil { return }
    if let dropped = batch.droppedThrough {
      advance(to: dropped)
      for one in followers { one.sender.overflow() }
    }
    for entry in batch.entries {
      advance(to: entry.position)
      for (set, isSynced) in zip(entry.sets, entry.wantsSync) { pass(set, isSynced: isSynced) }
    }
    for one in followers { goOn(one) }
  }

  private func advance(to next: UInt64) {
    position = next
    for one in followers { one.sender.position = next }
  }

  private func pass(_ set: WriteSet, isSynced: Bool) {
    var last: UInt16?
    var following: [Follower] = []
    unsafe set.forEachOperation { op, table, key, value, whole in
      guard let slot = unsafe SlotRows.slot(of: table, key), Int(slot) < listeners.count else {
        return
      }
      if slot != last {
        (last, following) = (slot, listeners[Int(slot)])
        markNeeded(slot)
      }
      for one in following { unsafe one.sender.receiveChange(of: slot, whole, isSynced: isSynced) }
    }
  }

  /// Marks the followers that get a change at once.
  private func markNeeded(_ slot: UInt16) {
    let all = listeners[Int(slot)]
    if all.count == 2 {
      let quicker = all[all[0].delay(at: now) <= all[1].delay(at: now) ? 0 : 1]
      quicker.pace.isNeeded = true
      if quicker.sender.isWhole(slot) { return }
    }
    for one in all { one.pace.isNeeded = true }
  }

  // MARK: requests

  /// Carries out the effects of a follower's sender, and sends the next request.
  func goOn(_ one: Follower, _ effects: [CopyEffect] = []) {
    for effect in effects { carry(effect, one) }
    guard !one.isCalling, !isOver, !isDiskHung else { return }
    if one.request == nil {
      let batchDue = one.pace.batchDue
      if one.sender.hasFewChanges, now < batchDue { return wake(one, at: batchDue) }
      one.pace.isNeeded = false
      let probeDue =
        one.trouble.isEmpty && one.sender.wantedCount > 0
        ? one.pace.lastCall + .milliseconds(Limits.copyProbeMilliseconds) : .distantFuture
      guard let next = one.sender.next(at: now, evenEmpty: probeDue <= now) else {
        return wake(one, at: min(probeDue, one.sender.nextClaim))
      }
      lastNumber += 1
      let request = ClusterCopyRequest(
        run: run, number: lastNumber, steps: next.steps.map(ClusterCopyStep.init),
        synced: next.isSynced, incarnation: incarnation)
      one.request = request.encoded()
    }
    send(one)
  }

  private func wake(_ one: Follower, at due: Instant) {
    guard due < one.wakeAt else { return }
    one.wakeAt = due
    loop.schedule(after: due - now) { [self] in
      guard one.wakeAt == due else { return }
      one.wakeAt = .distantFuture
      if followers.contains(where: { $0 === one }) { goOn(one) }
    }
  }

  private func send(_ one: Follower) {
    guard let request = one.request else { return }
    one.isCalling = true
    one.pace.noteCall(at: now)
    calls.ask(
      one.id, SlotCopies.method, request, timeout: .milliseconds(Limits.copyCallMilliseconds)
    ) { [self] result in
      one.isCalling = false
      if isOver { return }
      if !result.isUnanswered { one.silentTicks = 0 }
      switch result {
      case .success(let bytes):
        guard let answer = try? ClusterCopyResponse(decoding: bytes),
          let passedOver = try? SlotList.read(answer.passedOver)
        else {
          return refuse(one, Fault(.internal, "an answer that cannot be read"))
        }
        counted.bytesSent += request.count
        one.request = nil
        one.isOld = false
        one.health.noteAnswer(toCallAt: one.pace.lastCall, at: now)
        one.health.declinesSlots = answer.declinesSlots
        one.pace.noteAnswer(at: now)
        var effects: [CopyEffect] = []
        one.sender.receiveTaken(
          run: answer.run, answer.holdings.map(CopyHolding.init), passedOver: passedOver, at: now,
          into: &effects)
        releaseWaiters()
        reportSeals(one)
        goOn(one, effects)
      case .failure(let fault):
        switch fault.code {
        case .unimplemented, .badRequest, .tooLarge, .forbidden, .conflict: refuse(one, fault)
        default:
          one.health.noteTrouble("\(fault)", at: now)
          if one.sender.wantedCount == 0 {
            // It follows nothing any more, and may be gone.
            return followers.removeAll { $0 === one }
          }
          one.isCalling = true
          loop.schedule(after: .milliseconds(Limits.copyRetryMilliseconds)) { [self] in
            one.isCalling = false
            goOn(one)
          }
        }
      }
    }
  }

  /// The follower will not take this request, however often it comes.
  private func refuse(_ one: Follower, _ fault: Fault) {
    let isOld = fault.code == .unimplemented
    let text = isOld ? "it is of a version that keeps no copies: upgrade it" : "\(fault)"
    if one.trouble != text {
      node.log.warn("a node takes no copies", ["node": .of(one.id), "why": .of(text)])
    }
    one.health.noteTrouble(text, at: now)
    one.request = nil
    one.sender.receiveRefused(until: now + .seconds(Limits.copyRefusedSeconds))
    one.isOld = isOld
    releaseWaiters()
  }

  // MARK: time

  /// Has the whole copies vouched for. A follower of a version without copies is not waited for, so answers may then rest on
  /// this node alone.
  private func vouch() {
    // Writes that were answered by an earlier map go first.
    let (serial, next) = (lastSerial, followers.contains { $0.isOld } ? 0 : layout)
    drain()
    guard serial == lastSerial else { return }
    for one in followers {
      one.sender.receiveLayout(next)
      goOn(one)
    }
  }

  /// Renews the vouches, and refreshes the figures.
  private func tick() {
    if isOver { return }
    isDiskHung = node.readiness.isDiskHung
    vouch()
    endReadersIfCutOff()
    report.value = meter.measure(self)
    counted.followers = [:]
    counted.overflows = 0
    var isCopied = SlotTable<Bool>()
    for one in followers {
      counted.overflows += one.sender.overflows
      if one.sender.wantedCount == 0 { continue }
      let isBehind = one.health.isBehind(at: now)
      counted.followers[one.id] = CopiesFacts.Follower(
        wanted: one.sender.wantedCount, whole: isBehind ? 0 : one.sender.wholeCount,
        waitingBytes: one.sender.waitingBytes, trouble: one.trouble, isAway: one.isAway(at: now))
      for slot in one.sender.wantedSlots {
        isCopied[slot] = isCopied[slot] != false && !isBehind && one.sender.isWhole(slot)
      }
    }
    counted.slotsWaiting = quorum.slotCount
    facts.value = counted
    copied.value = isCopied
    loop.schedule(after: .milliseconds(Limits.copyTickMilliseconds)) { [self] in tick() }
  }
}

extension Result where Failure == Fault {
  /// Whether a call has ended without a word from the node.
  var isUnanswered: Bool {
    guard case .failure(let fault) = self else { return false }
    return fault.code == .unreachable || fault.code == .deadlineExceeded
  }
}
