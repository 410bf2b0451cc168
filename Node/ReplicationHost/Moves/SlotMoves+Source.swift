import ClusterMessages
import ControlPlane
import DataPlane
import LinkMail
import NodeCore
import Ownership
import Replication
import SlotStore

/// A slot that leaves this node. On the cluster's loop.
final class SlotLeaving: @unchecked Sendable {
  enum Job {
    /// The rows that answer retries of messages that retention dropped.
    case leftovers
    case log(from: UInt64, through: UInt64)
    case state(SlotSeal)
  }
  let id: SlotMoveID
  var machine: SlotSource
  var jobs: [Job] = []
  /// A page is read or on its way.
  var isSending = false
  /// The revision of the map that the map's host had when it was asked; nil: it was not asked.
  var freshAt: UInt64?
  /// The target follows the slot, and gets no pages.
  var isPromotion = false
  /// An earlier run wrote the intent, and may have sealed the target's copy.
  var isResumed = false
  /// The slot had records when the move began.
  var isUsed = true
  /// The leftovers wait for the disk. A target that asks again meanwhile gets no second ones: they would keep the log back.
  var isReadingLeftovers = false
  var isLooking = false
  var isEnded = false
  var sealSerial: UInt64 = 0
  var sealedSince: Instant?
  /// The slot has nothing under way, and nothing comes into it.
  var isQuiet = false
  /// True while tenants of the slot may have accounts here.
  var hasAccounts = true
  /// The map gave the slot away without this node's word: by a failover, or as an operator said that the node is gone.
  var wasTaken = false
  /// The step that is done when the rate allows it again.
  var delayed: LoopBound<() -> Void>?
  /// The oldest sequence of each channel when leftovers were sent.
  var precopied: [ChannelID: UInt64] = [:]

  /// The map's version when the move began here.
  let layout: UInt64?
  /// The highest index that the target has confirmed. Records that are sent again are no progress.
  var mostCopied: UInt64 = 0
  /// When the move began, or last made progress.
  var advancedAt: Instant

  init(_ id: SlotMoveID, layout: UInt64?, at now: Instant, _ machine: SlotSource) {
    advancedAt = now
    self.id = id
    self.layout = layout
    self.machine = machine
  }

  var slot: UInt16 { id.slot }
  /// True while the move takes part of what is allowed at once; one that only waits for the map
  /// does not.
  var isCopying: Bool {
    switch machine.phase {
    case .committing, .handed, .ended: false
    default: true
    }
  }

  /// True from the seal until the map is asked for the hand-over.
  var isAboutToCommit: Bool { [.sealing, .completing, .intending].contains(machine.phase) }

  /// The target says where to go on: the machine sends from there.
  func receiveReady() {
    switch machine.phase {
    case .offering, .copying, .asking, .handed: jobs.removeAll()
    case .sealing, .completing, .intending, .committing, .ended: break
    }
  }
}

extension SlotMoves {
  func withSource(
    _ slot: UInt16,
    _ body: (inout SlotSource, Instant, inout [SlotSourceEffect]) -> Void
  ) {
    guard let leaving = sources[slot], !leaving.isEnded else { return }
    var effects: [SlotSourceEffect] = []
    body(&leaving.machine, now, &effects)
    for effect in effects { carry(effect, leaving) }
  }

  func beginSource(_ id: SlotMoveID, mayPromote: Bool = true) {
    let isPromotion = mayPromote && canPromote(id)
    states.begin(.changing, id.slot)
    // From here on the loops go by what the hand-over says, not by the map.
    gate.set(own, of: id.slot) { [self] in
      self.node.store.read { [self] store in
        let look = Result { () throws(Fault) in
          isPromotion
            ? SlotLook(head: 0, behind: 0) : try SlotRows.look(id.slot, after: nil, in: store)
        }
        self.loop.post { self.begin(id, look, isPromotion: isPromotion) }
      }
    }
  }

  private func begin(_ id: SlotMoveID, _ look: Result<SlotLook, Fault>, isPromotion: Bool) {
    guard SlotMoveID(map, slot: id.slot) == id, case .success(let look) = look else {
      gate.clear(id.slot)
      // A disk that gave no answer is not asked again at once.
      loop.schedule(after: .seconds(1)) { [self] in end(beginning: id.slot) }
      return
    }
    states.end(id.slot)
    waiting.beginning[id.slot] = nil
    var effects: [SlotSourceEffect] = []
    let leaving = SlotLeaving(
      id, layout: map.version, at: now,
      SlotSource(
        id, head: look.head, behind: look.behind, run: run, at: now, into: &effects))
    leaving.isPromotion = isPromotion
    leaving.isUsed = waiting.size(id.slot) != .empty
    sources[id.slot] = leaving
    for effect in effects { carry(effect, leaving) }
    tick()
  }

  private func end(beginning slot: UInt16) {
    states.end(slot)
    waiting.beginning[slot] = nil
    freed(slot)
  }

  /// An intent of an earlier run: the slot stays sealed until a map says how that ended.
  func resume(_ intent: SlotIntent, mapVersion: UInt64?) {
    let slot = intent.move.slot
    gate.set(own, of: slot) {}
    gate.seal(slot, serial: nextSerial()) {}
    var effects: [SlotSourceEffect] = []
    // After the hand-over the followers may have changed, so the in-sync mark has the intent's version.
    let layout = map.epoch(of: slot) == intent.move.epoch ? map.version : mapVersion
    let leaving = SlotLeaving(
      intent.move, layout: layout, at: now,
      SlotSource(
        intent.move, head: intent.sealedAt, run: run, resuming: intent, at: now, into: &effects))
    leaving.sealedSince = now
    // No session has used the slot since the start.
    leaving.isQuiet = true
    leaving.isResumed = true
    // A promotion sends no log, and ends without the target's word: the target may be gone. The rows stay as a copy.
    leaving.isPromotion =
      cluster.settings.replicates && intent.sealedAt == 0 && !map.followerSlice(of: slot).isEmpty
    sources[slot] = leaving
    for effect in effects { carry(effect, leaving) }
    tick()
  }

  // MARK: effects

  private func carry(_ effect: SlotSourceEffect, _ leaving: SlotLeaving) {
    let slot = leaving.slot
    switch effect {
    case .send(let message) where leaving.isPromotion: promote(message, leaving)
    case .copyState where leaving.isPromotion: break
    case .send(let message):
      tell(leaving.id.target, SlotMoveCall(id: leaving.id, run: run, .message(message)))
    case .copy(let from, let through):
      if from == 1, !leaving.isReadingLeftovers { leaving.jobs.append(.leftovers) }
      leaving.jobs.append(.log(from: from, through: through))
      send(leaving)
    case .copyState(_, let seal):
      leaving.jobs.append(.state(seal))
      send(leaving)
    case .readMap where host.switchover.isStopping && map.lendableSlots.contains(slot):
      // The read only spares a slot a futile seal, and would use up time that the stop lacks.
      leaving.freshAt = map.revision
      loop.post { [self] in tellMap(slot) }
    case .readMap: askMapUnlessOld(leaving)
    case .commit: askMap(slot, attempt: leaving.id.attempt)
    case .seal: seal(leaving)
    case .unseal:
      node.log.debug(
        "a slot that was sealed is served again", ["slot": .of(Int(slot))])
      leaving.sealedSince = nil
      leaving.isQuiet = false
      leaving.jobs.removeAll()
      count { $0.opens += 1 }
      if leaving.isPromotion {
        host.leader.update { [id = leaving.id] in $0.unseal(id.slot, on: id.target) }
      }
      gate.open(slot, serial: nextSerial())
    case .writeIntent(let intent): write(intent, leaving)
    case .clearIntent:
      var set = WriteSet()
      SlotMoveRow.deleteIntent(of: slot, into: &set)
      write(set, synced: true) { _ in }
    case .forwardHeld: handOver(leaving)
    case .finish: finish(leaving)
    case .cancelled:
      leaving.isEnded = true
      sources[slot] = nil
      if leaving.isResumed { host.updateReplicationTargets(again: true) }
      gate.clear(slot)
      waiting.noteProgress(to: leaving.id.target, at: now)
      freed(slot)
    // The tick serves in place of a timer.
    case .wake: break
    }
  }

  /// Asks the host of the map, which leads to the seal; unless the target would refuse rows of the slot, as it is of a version
  /// that knows none for MLS groups. The slot is then served here, and the question comes again, until the target is upgraded.
  private func askMapUnlessOld(_ leaving: SlotLeaving) {
    let slot = leaving.slot
    let target = leaving.id.target
    links.loop.post { [self] in
      let version = links.version(of: target)
      if version == 0 || version >= LinkMail.groupVersion {
        return loop.post { [self] in askMap(slot, attempt: nil) }
      }
      node.store.read { [self] store in
        let isRetained = (try? SlotRows.hasGroups(slot, in: store)) ?? true
        self.loop.post {
          if isRetained { self.noteOld(target) } else { self.askMap(slot, attempt: nil) }
        }
      }
    }
  }

  private func noteOld(_ target: NodeID) {
    if let last = oldTargetNotedAt, now - last < .seconds(60) { return }
    oldTargetNotedAt = now
    node.log.warn(
      "slots stay here: they have Welcomes or void commits, which their target is too old to take; upgrade it",
      ["target": .of(map.node(target)?.name ?? target.description)])
  }

  /// Asks the host of the map; with the number of a try, to hand over. One call at a time, for all who ask meanwhile.
  private func askMap(_ slot: UInt16, attempt: UInt64?) {
    questions.updateValue(attempt, forKey: slot)
    askSoon()
  }

  /// Every change of the map goes to all nodes, so questions wait a moment for others: empty slots leave by the hundred, and a
  /// slot in use that misses one change waits for the whole of it.
  private func askSoon() {
    if isAsking || questions.isEmpty { return }
    let pause =
      questions.keys.allSatisfy { waiting.size($0) == .empty }
      ? Limits.moveGatherMilliseconds
      : sources.values.contains { $0.isUsed && $0.isAboutToCommit }
        ? Limits.moveCompanyMilliseconds : 0
    let due = now + .milliseconds(pause)
    guard due < askAt else { return }
    askAt = due
    loop.schedule(after: .milliseconds(pause)) { [self] in
      guard askAt == due else { return }
      askAt = .distantFuture
      if !isAsking { askNext() }
    }
  }

  private func askNext() {
    let asked = questions
    questions = [:]
    if asked.isEmpty || isOver { return }
    isAsking = true
    let tries = asked.compactMap { slot, attempt in
      attempt.map { (slot: slot, attempt: $0) }
    }.sorted { $0.slot < $1.slot }
    ask(tries, for: asked.keys.sorted()) { [self] in
      isAsking = false
      askSoon()
    }
  }

  /// Asks the map's host for the tries that are still open: all of them succeed or none does.
  private func ask(
    _ wanted: [(slot: UInt16, attempt: UInt64)], for slots: [UInt16],
    _ done: @escaping @Sendable () -> Void
  ) {
    // A source repeats its question while a slow answer is on its way.
    let tries = unfinished(wanted)
    cluster.admission.move(.finish, tries, on: loop) { [self] result in
      switch result {
      case .success(let map):
        // The sources hear of the map once it is on disk here.
        for slot in slots {
          sources[slot]?.freshAt = map.revision
          tellMap(slot)
        }
        done()
      case .failure(let fault):
        guard fault.code == .conflict, !tries.isEmpty else { return done() }
        // The map tells which tries have ended. The others go together again: each change of the map reaches all nodes.
        ask([], for: slots) { [self] in
          let left = unfinished(tries)
          if left.isEmpty || left.count == tries.count { return done() }
          ask(left, for: left.map(\.slot), done)
        }
      }
    }
  }

  /// Returns the tries that the newest map asks for.
  private func unfinished(_ tries: [(slot: UInt16, attempt: UInt64)]) -> [(
    slot: UInt16, attempt: UInt64
  )] {
    tries.filter { cluster.maps.newest.move(of: $0.slot)?.attempt == $0.attempt }
  }

  private func seal(_ leaving: SlotLeaving) {
    let slot = leaving.slot
    let serial = nextSerial()
    leaving.sealSerial = serial
    leaving.sealedSince = now
    leaving.isQuiet = false
    count { $0.seals += 1 }
    if leaving.isUsed { waiting.pace.rest(at: now) }
    // From here on nobody waits for a rate.
    goOn(leaving)
    for work in lane.takeReads(of: slot) { node.store.read(work) }
    gate.seal(slot, serial: serial) { [self] in
      self.node.store.read { [self] store in
        let head = try? store.slotHead(slot)
        self.loop.post {
          guard let head, leaving.sealSerial == serial, !leaving.isEnded else { return }
          leaving.isQuiet = true
          self.withSource(slot) {
            $0.receiveSealed(at: leaving.isPromotion ? 0 : head, now: $1, into: &$2)
          }
        }
      }
    }
  }

  private func write(_ intent: SlotIntent, _ leaving: SlotLeaving) {
    var set = WriteSet()
    SlotMoveRow.put(intent, mapVersion: leaving.layout ?? map.version, into: &set)
    write(set, synced: true) { [self] result in
      guard !leaving.isEnded else { return }
      switch result {
      case .success:
        withSource(leaving.slot) { $0.receiveIntentWritten(at: $1, into: &$2) }
      case .failure:
        withSource(leaving.slot) { $0.receiveIntentFailed(at: $1, into: &$2) }
      }
    }
  }

  private func handOver(_ leaving: SlotLeaving) {
    noteEpoch(nil, of: leaving.slot)
    waiting.noteProgress(to: leaving.id.target, at: now)
    if leaving.isUsed { waiting.pace.rest(at: now) }
    // `fenceSlots` has the loops let go of the slot.
    if leaving.wasTaken { return }
    guard leaving.isQuiet else {
      leaving.wasTaken = true
      node.log.error(
        "a slot was given to another node without a hand-over: its rows stay here, unserved",
        ["slot": .of(Int(leaving.slot)), "owner": .of(map.owner(of: leaving.slot))])
      gate.open(leaving.slot, serial: nextSerial())
      return gate.clear(leaving.slot)
    }
    if let since = leaving.sealedSince {
      let stall = (now - since).nanoseconds / 1_000_000
      count { $0.lastStallMilliseconds = stall }
    }
    let owner = map.owner(of: leaving.slot)
    gate.handOver(
      leaving.slot, to: owner, revision: map.revision, hasAccounts: leaving.hasAccounts)
    node.log.debug(
      "a slot was handed over",
      ["slot": .of(Int(leaving.slot)), "to": .of(owner), "revision": .of(map.revision)])
  }

  /// Deletes the slot's rows here: the target serves, and the map that says so is on disk.
  private func finish(_ leaving: SlotLeaving) {
    let slot = leaving.slot
    leaving.isEnded = true
    var set = WriteSet()
    SlotMoveRow.deleteIntent(of: slot, into: &set)
    let isOwn = map.owner(of: slot) == own
    // Until the new owner's followers have caught up, these rows may be the only second replica.
    let isRetained =
      !leaving.wasTaken && !isOwn && cluster.settings.replicates
      && !map.followerSlice(of: slot).isEmpty
    if isRetained {
      let isAlone = cluster.roster.relays[leaving.id.target]?.answersAlone != false
      let replica = Replica(
        handedTo: leaving.id.target, in: leaving.id.epoch, layout: isAlone ? 0 : leaving.layout,
        losses: cluster.status.dataDirectory.losses)
      ReplicaRows.put(replica, of: slot, into: &set)
      host.follower.set([slot: replica])
    }
    erase(leaving.wasTaken || isRetained || isOwn ? [] : SlotRows.all(slot), set) { [self] result in
      if case .failure(let fault) = result {
        node.log.warn(
          "cannot delete the rows of a slot that has moved",
          ["slot": .of(Int(slot)), "why": .of(fault)])
        loop.schedule(after: .seconds(1)) { [self] in
          if self.sources[slot] === leaving { self.finish(leaving) }
        }
        return
      }
      sources[slot] = nil
      count { $0.left += 1 }
      freed(slot)
    }
  }

}
