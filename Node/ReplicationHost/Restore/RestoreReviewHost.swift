import AdminMessages
import ClusterMessages
import ControlPlane
import DataPlane
import NodeCore
import Ownership
import PeerRpc
import Replication
import SlotStore

/// Runs the `RestoreReview` of this node: asks the other nodes, persists their answers, and changes the map.
/// On the cluster's loop.
final class RestoreReviewHost: @unchecked Sendable {
  private typealias Resolved = ClusterCalls.Answer<AdminResolveRestoreResponse>
  private unowned let host: SlotHost
  private unowned let cluster: ClusterHost
  private let loop: EventLoop
  private(set) var review: RestoreReview
  /// The stages that are persisted. Replication, moves and the deletion of copies go by these.
  var stages: [UInt16: RestoreReview.Stage] { review.persisted }
  private var asking: Set<NodeID> = []
  private var isWriting = false
  /// An input has come during the write.
  private var isStale = false
  private var isVerifying = false
  private var isYielding = false
  private var isTicking = false
  /// The reason why the last change of the map has failed.
  private var yieldFault: Fault?
  /// Replies that wait until the engine's state is persisted.
  private var whenWritten: [(Fault?) -> Void] = []

  /// Before the node listens for others.
  init(host: SlotHost) throws(Fault) {
    self.host = host
    cluster = host.cluster
    loop = cluster.loop
    review = RestoreReview(
      own: cluster.own, slots: try RestoredRows(store: cluster.node.store).all(),
      isFirstStart: cluster.node.restoration.value?.revocations == .unasked,
      canHold: cluster.settings.copies)
    cluster.observers.append { [self] _ in advance() }
    cluster.serve(ClusterService.resolve) { [self] request, _, reply in
      resolve(request.keep, reply)
    }
    cluster.serve(ClusterService.reviewed) { [self] request, _, reply throws(Fault) in
      let slots = request.slots.map { UInt16(clamping: $0.slot) }
      // This node may have lost its disk since it has answered.
      guard host.isFit, ReplicaReports.usable(slots, on: host).count == slots.count else {
        throw Fault(.conflict, "\(cluster.name) does not serve, or lacks the replicas")
      }
      try node.note(highest: request.highest)
      // The last owner has compared all replicas, and its own rows must not count as newer.
      review.forget(slots)
      host.recovery.forget(slots)
      let preserved = request.slots.filter(\.preserves).map { UInt16(clamping: $0.slot) }
      let ranks = host.follower.read { follower in
        preserved.map { ($0, follower.replicas[$0]?.rank ?? .none) }
      }
      adopt(ranks, unheard: [], newer: [:]) {
        reply($0.map { .failure($0) } ?? .success(ClusterEmpty()))
      }
    }
    cluster.serve(ClusterService.yield) { [self] request, owner, reply throws(Fault) in
      let keeper = try cluster.requireKeeper()
      let slots = request.slots.map { (UInt16(clamping: $0.slot), $0.epoch, NodeID($0.heir)) }
      keeper.change({ $0.ledger.yield(slots, of: owner) }) { reply($0.map { _ in ClusterEmpty() }) }
    }
  }

  private var node: NodeContext { cluster.node }
  private var now: Instant { loop.now.monotonic }
  private func names(_ nodes: some Sequence<NodeID>) -> [String] {
    nodes.map { cluster.roster.name(of: $0) }.sorted()
  }

  /// The version of a slot whose rows still come from the backup.
  func backup(of slot: UInt16) -> SlotVersion? { review.slots[slot]?.backup }

  /// Takes note of slots whose rows, and whose row of the review, another node's data has replaced.
  func receiveReplaced(_ slots: [UInt16]) {
    review.receiveReplaced(slots)
    // A write of the review that is under way may put the rows back.
    if isWriting { isStale = true }
  }

  /// The review's restriction on the replication of an owned slot.
  func restriction(of slot: UInt16, in map: RingMap) -> ReplicaLeader.Plan.Restriction? {
    stages[slot]?.restriction(
      followers: map.followerSlice(of: slot), isAfterCrash: review.slots[slot]?.isAfterCrash == true
    )
  }

  /// Begins the review of slots after a crash, and calls `done` once that is persisted. `slots`: with the ranks of their rows
  /// here. `newer`: the ranks on the node that they yield to.
  func adopt(
    _ slots: [(UInt16, ReplicaRank)], unheard: Set<NodeID>, newer: [NodeID: [UInt16: ReplicaRank]],
    _ done: @escaping @Sendable (Fault?) -> Void
  ) {
    node.store.read { [self] store in
      let found = Result { () throws(Fault) in
        (
          bases: try SlotLossRows(store: store).bases(),
          digests: try RestoredRows(store: store).digests(of: slots.map(\.0))
        )
      }
      loop.post { [self] in
        guard case .success((let bases, let digests)) = found else { return done(found.fault) }
        let heard = Set(cluster.map.value.nodes.map(\.id)).subtracting(unheard).subtracting(
          newer.keys)
        for (slot, rank) in slots {
          let base = bases[slot] ?? 0
          var state = RestoredSlot(
            backup: SlotVersion(base: base, rank: rank, digest: digests[slot]), isAfterCrash: true)
          state.newer = newer.mapValues {
            ReviewedReplica(
              version: SlotVersion(base: base, rank: $0[slot] ?? .none, digest: nil),
              takesOver: true)
          }
          state.cleared = heard
          state.awaited = unheard
          state.isYielding = !newer.isEmpty
          review.adopt(slot, state)
        }
        whenWritten.append(done)
        advance()
      }
    }
  }

  func receiveRestart(of peer: NodeID) { review.receiveRestart(of: peer) }

  // MARK: the engine's steps

  /// Lets the engine decide, persists its changes, and acts on them.
  private func advance() {
    if isWriting { isStale = true }
    guard !isWriting, !cluster.isSealed, !stages.isEmpty || isStale || !whenWritten.isEmpty
    else { return }
    let map = cluster.map.value
    if map.version > 0 { review.advance(by: map, at: now) }
    let changes = review.takeChanges()
    let waiting = whenWritten
    whenWritten = []
    isStale = false
    if changes.isEmpty {
      receiveWritten()
      for done in waiting { done(nil) }
      return
    }
    var set = WriteSet()
    for slot in changes.sorted() {
      if let state = review.slots[slot] {
        set.put(.meta, key: RestoredRows.key(slot), value: ClusterRestoredSlot(state).encoded())
      } else {
        set.delete(.meta, key: RestoredRows.key(slot))
      }
    }
    isWriting = true
    let finish: (Fault?) -> Void = { [self] fault in
      isWriting = false
      if let fault {
        node.log.error("cannot persist the review of restored slots", ["why": .of(fault)])
        review.receiveUnwritten(changes)
        tickLater()
      } else {
        receiveWritten()
      }
      for done in waiting { done(fault) }
      if isStale, fault == nil { advance() }
    }
    let written = LoopBound(finish, on: loop)
    node.store.submit(set, synced: true, usesReserve: true) { [loop] result in
      loop.post { written.value(result.fault) }
    }
  }

  private func receiveWritten() {
    if cluster.isSealed { return }
    let map = cluster.map.value
    let before = stages
    review.receiveWritten()
    if stages != before {
      let ended = before.keys.filter { stages[$0] == nil }
      host.updateReplicationTargets(again: true)
      if ended.contains(where: { map.move(of: $0) != nil }) { host.moves.lookForSources() }
    }
    let own = stages.filter { map.version > 0 && map.owner(of: $0.key) == cluster.own }
    report(Array(own.values))
    if own.isEmpty { return }
    tickLater()
    guard cluster.proof.phase == .proved, !cluster.exile.isOn else { return }
    for peer in map.nodes where peer.id != cluster.own && peer.state != .gone { ask(peer.id) }
    verify(own.filter { $0.value == .verifying }.keys.sorted())
    // A slot that is being opened would not see its new base.
    rebase(own.filter { $1 == .rebasing && host.moves.states.isIdle($0) }.keys.sorted())
    yield(own, by: map)
  }

  private func tickLater() {
    if exchange(&isTicking, with: true) { return }
    loop.schedule(after: .milliseconds(Limits.copyRetryMilliseconds)) { [self] in
      isTicking = false
      advance()
    }
  }

  // MARK: effects

  private func ask(_ peer: NodeID) {
    if asking.contains(peer) { return }
    let slots = review.questions(for: peer)
    if slots.isEmpty { return }
    asking.insert(peer)
    ask(peer, slots[...], isComplete: true)
  }

  /// Asks about `left`, a part at a time. `isComplete`: the node has answered on every earlier slot.
  private func ask(_ peer: NodeID, _ left: ArraySlice<UInt16>, isComplete: Bool) {
    let slots = Array(left.prefix(Limits.restoreCompareSlots))
    let request = ClusterCopiesRequest(slots: SlotList.write(slots), reviews: true)
    cluster.calls.ask(
      peer, ClusterService.copies, request, timeout: .milliseconds(Limits.copyCallMilliseconds)
    ) { [self] result in
      if result.fault?.isSilence != true { review.receiveWord(at: now) }
      var answer = try? result.get()
      // A version without replication has no replicas.
      if case .failure(let fault) = result, fault.code == .unimplemented { answer = .init() }
      guard let answer else { return endAsking(peer, isComplete: false) }
      var replicas: [UInt16: ReviewedReplica] = [:]
      let later = Set(answer.holdings.filter(\.later).map { UInt16(clamping: $0.slot) })
      for var one in answer.holdings where !one.later {
        let slot = UInt16(clamping: one.slot)
        if !answer.reviews { one.base = backup(of: slot)?.base ?? 0 }
        replicas[slot] = ReviewedReplica(one)
      }
      let rest = left.dropFirst(slots.count)
      let isComplete = isComplete && later.isEmpty
      review.receiveAnswer(
        from: peer, on: slots.filter { !later.contains($0) }, replicas,
        isComplete: isComplete && rest.isEmpty)
      if !rest.isEmpty { return ask(peer, rest, isComplete: isComplete) }
      endAsking(peer, isComplete: isComplete)
    }
  }

  private func endAsking(_ peer: NodeID, isComplete: Bool) {
    if isComplete {
      asking.remove(peer)
    } else {
      loop.schedule(after: .milliseconds(Limits.copyRetryMilliseconds)) { [self] in
        asking.remove(peer)
      }
    }
    advance()
  }

  /// Reads the digests of held slots. The read follows the hold through the replication loop, so it sees every
  /// acknowledged write.
  private func verify(_ slots: [UInt16]) {
    guard !slots.isEmpty, !isVerifying else { return }
    isVerifying = true
    host.leader.update { [self] _ in
      node.store.read { [self] store in
        let digests = try? RestoredRows(store: store).digests(of: slots)
        loop.post { [self] in
          isVerifying = false
          for slot in slots { review.receiveDigest(digests?[slot], of: slot) }
          advance()
        }
      }
    }
  }

  private func rebase(_ slots: [UInt16]) {
    do throws(Fault) { try cluster.plane.receiveLoss(of: slots, why: .unverified) } catch {
      return node.log.error("cannot give reviewed slots a new base", ["why": .of(error)])
    }
    for slot in slots { review.receiveBase(of: slot) }
  }

  /// Gives the yielding slots of one new owner to it.
  private func yield(_ own: [UInt16: RestoreReview.Stage], by map: RingMap) {
    if isYielding { return }
    var bySuccessor: [NodeID: [ClusterYieldedSlot]] = [:]
    for case (let slot, .yielding(let successor)) in own {
      bySuccessor[successor, default: []].append(
        ClusterYieldedSlot(
          slot: UInt32(slot), epoch: map.epoch(of: slot), heir: successor.value,
          preserves: review.slots[slot]?.awaited.isEmpty == false))
    }
    guard let (successor, slots) = bySuccessor.randomElement() else { return }
    isYielding = true
    let request = ClusterYieldRequest(
      slots: slots.sorted { $0.slot < $1.slot }, highest: node.highestBase.value)
    cluster.calls.ask(successor, ClusterService.reviewed, request, timeout: cluster.callTimeout) {
      [self] result in
      if result.fault?.code == .conflict { review.receiveRestart(of: successor) }
      if case .failure(let fault) = result, fault.code != .unimplemented { return endYield(fault) }
      cluster.calls.ask(
        host.keeperNode, ClusterService.yield, request, timeout: cluster.callTimeout
      ) {
        [self] result in
        if case .failure(let fault) = result { return endYield(fault) }
        node.log.warn(
          "restored slots go to a node with newer replicas",
          ["slots": .of(slots.count), "node": .of(names([successor])[0])])
        endYield(nil)
      }
    }
  }

  private func endYield(_ fault: Fault?) {
    yieldFault = fault
    loop.schedule(after: .milliseconds(Limits.copyRetryMilliseconds)) { [self] in
      isYielding = false
    }
  }

  // MARK: operators

  private func resolve(_ keep: AdminResolveRestoreRequestKeep, _ reply: @escaping Resolved) {
    let slots = review.undecided
    let answer = AdminResolveRestoreResponse(
      node: cluster.name, slots: UInt32(slots.count),
      newer: names(Set(slots.flatMap { review.slots[$0]!.newer.keys })),
      unheard: names(review.unheard))
    switch keep {
    case .backup: review.keepBackup()
    case .replicas where answer.unheard.isEmpty:
      review.keepReplicas()
    case .replicas:
      let text =
        "\(answer.unheard.joined(separator: ", ")) may have the newest replicas: start it, or run "
        + "posthouse node forget \(answer.unheard[0]) --allow-loss"
      return reply(.failure(Fault(.conflict, text)))
    default: return reply(.success(answer))
    }
    node.log.warn(
      "an operator has decided between the backup and newer replicas",
      ["keep": .of(keep == .backup ? "backup" : "replicas"), "slots": .of(slots.count)])
    whenWritten.append { reply($0.map { .failure($0) } ?? .success(answer)) }
    advance()
  }

  private func report(_ own: [RestoreReview.Stage]) {
    let check = "rollback"
    let isAfterCrash = review.owned.allSatisfy { review.slots[$0]?.isAfterCrash == true }
    guard
      let found = RollbackFinding(
        own, of: cluster.name, isAfterCrash: isAfterCrash, yieldFault, names: { names($0) })
    else { return node.problems.end(check) }
    node.problems.say(check, isWarning: found.isWarning, found.text, cure: found.cure)
    if found.needsDecision, cluster.silence.isNews(check, at: now) {
      node.log.error(RollbackFinding.logLine, ["found": .of(found.text), "do": .of(found.cure)])
    }
  }
}
