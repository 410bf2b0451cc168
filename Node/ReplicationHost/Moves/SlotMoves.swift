import BaseCrypto
import ControlPlane
import DataPlane
package import NodeCore
import Ownership
import PeerRpc
import Replication
import SlotStore

/// Hands slots over between this node and others: for each that leaves a `SlotSource`, for each that comes a
/// `SlotTarget`, with what they ask of disk, map, loops and each other. All of it on the cluster's loop.
///
/// A source pushes pages of the slot's log and rows to its target, one call at a time, at a bounded rate while the slot
/// is served; so a target never has more of it in memory than a page. A target keeps with each page how far it came.
///
/// The source's intent is the row `co` of table `meta`, and the target's attempt and progress are `ct`. A restarted target
/// resumes from there. A restarted source begins again, because its log may have other indexes. The target rebuilds the table
/// of producers from the records, and refuses a page with a wrong checksum or with keys of another slot.
///
/// A slot that is reassigned by force is not handed over. Its rows stay unserved at the last owner, and the new owner continues
/// from its own replica, or empty. A slot also starts empty if it returns to a node through a map that the node has skipped.
package final class SlotMoves: @unchecked Sendable {

  /// The node holds its cluster, and that this.
  @safe unowned(unsafe) let node: NodeContext
  @safe unowned(unsafe) let cluster: ClusterHost
  unowned let host: SlotHost
  let gate: SlotGate
  let links: LinkHost
  var lane = ReadLane<@Sendable (Store) -> Void>()
  /// The rate for all slots together, while they are served. Tests have it slower.
  var bytesPerSecond = Limits.moveBytesPerSecond
  /// The time until which the pages sent so far use up that rate.
  var paidUntil = Instant.zero
  let own: NodeID
  let loop: EventLoop
  /// Names this run of this node as a source; no other run has had it.
  let run: UInt64
  var sources: [UInt16: SlotLeaving] = [:]
  var targets: [UInt16: SlotComing] = [:]
  var earlyOffers = SlotTable<(id: SlotMoveID, run: UInt64)>()
  var states = SlotStates()
  /// The last map, on disk here.
  private(set) var map: RingMap
  /// True once a map came; the first may be the one that an earlier run kept.
  private var hasBegun = false
  /// The ownership epoch that records of each slot are stamped with here; 0: not known.
  private var epochs: [UInt64]
  var waiting = SlotsWaiting()
  var watch = MoveWatch()
  private var lastSerial: UInt64 = 0
  /// The next question of each source to the map's host: nil asks how things stand, a number asks
  /// to hand over that try.
  var questions: [UInt16: UInt64?] = [:]
  var isAsking = false
  /// The time for which the next question is set.
  var askAt = Instant.distantFuture
  /// A look for slots that may begin is posted.
  var isBeginning = false
  /// When the log last told of a target that is too old for what a slot has.
  var oldTargetNotedAt: Instant?
  /// Each slot's last message, until its call ends.
  private var unanswered: [UInt16: [UInt8]] = [:]
  private var isTicking = false
  private var isFlushing = false
  private(set) var isOver = false
  package let facts = Guarded(SlotMovesFacts())

  /// Before the node listens for others.
  init(host: SlotHost) {
    self.host = host
    cluster = host.cluster
    node = cluster.node
    map = RingMap(slotBits: cluster.node.slotBits)
    epochs = [UInt64](repeating: 0, count: SlotSpace.slotCount)
    own = cluster.own
    loop = cluster.loop
    gate = cluster.gate
    links = cluster.links
    run = Random.uint64() | 1
    cluster.calls.serve(.slotMove) { [self] from, request, reply in

      // Checksums of pages take a while: not on a loop.
      node.store.read { [self] _ in
        guard let call = try? SlotMoveCall(request) else {
          return reply(
            .failure(Fault(.badRequest, "a hand-over's page or word that cannot be read")))
        }
        self.loop.post { self.receive(call, from: from, reply) }
      }
    }
    cluster.observers.append { [self] map in self.receive(map) }
    serveWeights()
  }

  /// Reads the hand-overs that an earlier run left. Before the cluster opens. Throws when rows are
  /// damaged: nobody may guess about ownership.
  package func recall(_ stored: RingMap) throws(Fault) {
    let found = try SlotMoveRow.all(in: node.store)
    let versions = try found.intents.map { intent throws(Fault) in
      try SlotMoveRow.mapVersion(of: intent.move, in: node.store)
    }
    _ = loop.call { [self] in
      map = stored
      for (intent, version) in zip(found.intents, versions) { resume(intent, mapVersion: version) }
      for copy in found.incoming { resume(copy) }
    }
  }

  func nextSerial() -> UInt64 {
    lastSerial += 1
    return lastSerial
  }

  var now: Instant { loop.now.monotonic }

  /// Whether no hand-over and no other change of the slot's rows is under way here.
  func isIdle(_ slot: UInt16) -> Bool {
    sources[slot] == nil && targets[slot] == nil && states.isIdle(slot)
  }

  /// Has the loops let go of slots that `next` takes from this node without a hand-over. Before they hear of that map.
  func fenceSlots(_ slots: [UInt16], by next: RingMap) {
    if slots.isEmpty { return }
    if !host.election.isPlanned(own) {
      node.log.warn("other nodes have taken slots of this one", ["slots": .of(slots.count)])
    }
    states.fence(slots)
    host.leader.update { $0.abandon(slots) }
    gate.withdrawEntries(of: Set(slots))
    for slot in slots {
      noteEpoch(nil, of: slot)
      sources[slot]?.wasTaken = true
      let over = SlotOverride(owner: next.owner(of: slot), until: next.revision)
      gate.fenceSlot(slot, over, serial: nextSerial()) { [self] in
        loop.post { [self] in
          states.release(fenced: slot)
          if map.owner(of: slot) == own {
            host.opener.takeOver(map)
          } else {
            // Writes that were in flight have begun to wait since.
            host.leader.update { $0.abandon([slot]) }
          }
        }
      }
    }
  }

  /// Ends all asking and writing.
  func stop() { isOver = true }

  // MARK: maps

  /// A newer map; it is on disk here.
  private func receive(_ next: RingMap) {
    guard next.revision > map.revision || !hasBegun, next.slotBits == map.slotBits else { return }
    hasBegun = true
    if next.version != map.version { waiting.noteLayout(at: now) }
    map = next
    stampEpochs()
    for slot in sources.keys.sorted() { tellMap(slot) }
    for slot in targets.keys.sorted() {
      withTarget(slot) { machine, now, effects in
        machine.receiveMap(next[slot], revision: next.revision, at: now, into: &effects)
      }
      abandonIfAlone(slot)
    }
    takeEarlyOffers()
    lookForSources()
  }

  func stampEpochs() {
    var changed: [UInt64: [UInt16]] = [:]
    for slot in 0..<UInt16(clamping: map.slotCount) where map.owner(of: slot) == own {
      // A slot that comes gets its epoch when it is opened.
      if targets[slot] != nil || states.isOpening(slot) { continue }
      let epoch = map.epoch(of: slot)
      if epochs[Int(slot)] != epoch {
        epochs[Int(slot)] = epoch
        changed[epoch, default: []].append(slot)
      }
    }
    for (epoch, slots) in changed { gate.setEpoch(epoch, of: slots) }
  }

  func noteEpoch(_ epoch: UInt64?, of slot: UInt16) { epochs[Int(slot)] = epoch ?? 0 }

  /// The map as it is, to a source; it is an answer when the source asked and the map is as new as that.
  func tellMap(_ slot: UInt16) {
    guard let leaving = sources[slot] else { return }
    let isFresh = leaving.freshAt.map { $0 <= map.revision } ?? false
    if isFresh { leaving.freshAt = nil }
    withSource(slot) { [map] machine, now, effects in
      machine.receiveMap(
        map[slot], revision: map.revision, fresh: isFresh, at: now, into: &effects)
    }
  }

  // MARK: time

  /// Does, while slots move, what waits for a time, and looks how far the logs have grown.
  func tick() {
    if isTicking || isOver || (sources.isEmpty && targets.isEmpty && waiting.count == 0) { return }
    isTicking = true
    // A tick looks at every move. On a starved node it must become rarer than the loop's turns, which are long already.
    let length: Int64 = loop.slowdown * loop.slowdown
    waiting.pace.tickLength = Int(length)
    let due = now + .milliseconds(Limits.moveTickMilliseconds * length)
    loop.schedule(after: due - now) { [self] in
      isTicking = false
      if isOver { return }
      for slot in sources.keys.sorted() {
        withSource(slot) { $0.receiveTick(at: $1, into: &$2) }
        lookAtHead(slot)
      }
      for slot in targets.keys.sorted() {
        withTarget(slot) { $0.receiveTick(at: $1, into: &$2) }
      }
      waiting.receiveTick(lateBy: now - due, at: now)
      // A move that rests, or waits for the map only, has given its place up.
      beginSources()
      tick()
    }
  }

  /// How far the log of a slot that is copied has grown.
  private func lookAtHead(_ slot: UInt16) {
    guard let leaving = sources[slot], !leaving.isLooking, !leaving.isPromotion,
      leaving.machine.phase == .copying || leaving.machine.phase == .asking
    else { return }
    leaving.isLooking = true
    let copied = leaving.machine.hasBacklog ? nil : leaving.machine.copied
    node.store.read { [self] store in
      let look = try? SlotRows.look(slot, after: copied, in: store)
      self.loop.post {
        leaving.isLooking = false
        guard let look, self.sources[slot] === leaving else { return }
        self.withSource(slot) {
          $0.receiveHead(look.head, behind: look.behind, at: $1, into: &$2)
        }
      }
    }
  }

  func count(_ change: (inout SlotMovesFacts) -> Void) { facts.change(change) }

  // MARK: what others say

  private func receive(
    _ call: SlotMoveCall, from: NodeID, _ reply: @escaping ClusterCalls.Reply
  ) {
    if isOver { return reply(.failure(Fault(.draining))) }
    if cluster.status.phase != .proved {
      return reply(.failure(Fault(.unavailable, "\(cluster.name) serves no slots at the moment")))
    }
    if call.id.target == own, from == call.id.source {
      receiveAsTarget(call, reply)
    } else if call.id.source == own, from == call.id.target, case .message(let message) = call.body
    {
      if let leaving = sources[call.id.slot], leaving.id == call.id, !leaving.isEnded {
        if leaving.isPromotion {
          // The target waits for pages that an earlier run began to send.
          copyInstead(leaving)
          return reply(.success([]))
        }
        if case .ready = message { leaving.receiveReady() }
        withSource(call.id.slot) { $0.receive(message, at: $1, into: &$2) }
      }
      reply(.success([]))
    } else {
      reply(.failure(Fault(.forbidden, "that hand-over is not between these two nodes")))
    }
  }

  /// Sends a message to the other side of a hand-over; lost ones are sent again. A message that still waits at a slow node is
  /// not repeated.
  func tell(_ peer: NodeID, _ call: SlotMoveCall) {
    let request: [UInt8] = call.encoded
    if unanswered.updateValue(request, forKey: call.id.slot) == request { return }
    cluster.calls.ask(
      peer, .slotMove, request, timeout: .milliseconds(Limits.moveCallMilliseconds)
    ) { [self] result in
      if unanswered[call.id.slot] == request { unanswered[call.id.slot] = nil }
      if case .failure(let fault) = result { noteUnheard(call.id, fault) }
    }
  }

  /// Notes that a page or message did not arrive, or was refused.
  func noteUnheard(_ id: SlotMoveID, _ fault: Fault) {
    node.log.debug(
      "a hand-over call has failed",
      ["slot": .of(Int(id.slot)), "from": .of(id.source), "to": .of(id.target), "why": .of(fault)])
  }

  /// Deletes what there is in these ranges, together with what else is in `set`, and hears of it on this loop. Not synced:
  /// what is written later comes later in the log, too.
  func erase(
    _ ranges: [SlotRange], _ set: WriteSet,
    _ done: @escaping @Sendable (Result<Void, Fault>) -> Void
  ) {
    node.store.read { [self] store in
      var set = set
      let isWhole = store.delete(ranges, into: &set)
      store.submit(set, synced: false) { [self] result in
        self.loop.post {
          if isWhole { self.flushSoon() }
          done(result.map { _ in () })
        }
      }
    }
  }

  /// Writes large deletions into files soon: until then reads near them are slow.
  func flushSoon() {
    if isFlushing || isOver { return }
    isFlushing = true
    loop.schedule(after: .seconds(Limits.moveFlushSeconds)) { [self] in
      if isOver { return }
      node.store.upkeep { [self] store in
        do throws(Fault) {
          try store.flush()
        } catch {
          self.node.log.warn("memory cannot be flushed to files", ["why": .of(error)])
        }
        self.loop.post { self.isFlushing = false }
      }
    }
  }

  /// Writes, and hears of it on this loop.
  func write(
    _ set: WriteSet, synced: Bool, _ done: @escaping @Sendable (Result<Void, Fault>) -> Void
  ) {
    node.store.submit(set, synced: synced) { [self] result in
      self.loop.post { done(result.map { _ in () }) }
    }
  }
}

/// Hand-overs of a node, for metrics.
package struct SlotMovesFacts: Sendable {
  /// Slots that leave, come, and wait until others have left.
  package var leaving = 0
  package var coming = 0
  package var waiting = 0
  package var recordsLeft: UInt64 = 0
  /// Since the process began.
  package var left = 0
  package var came = 0
  package var seals = 0
  var opens = 0
  package var bytesSent = 0
  /// From the seal until the map named another owner, of the last slot that left.
  package var lastStallMilliseconds: Int64 = 0

  mutating func refresh(sources: [UInt16: SlotLeaving], coming: Int, waiting: Int) {
    self.waiting = waiting
    self.coming = coming
    leaving = sources.count
    recordsLeft = sources.values.reduce(0) {
      $0 + ($1.machine.head - min($1.machine.copied, $1.machine.head))
    }
  }
}
