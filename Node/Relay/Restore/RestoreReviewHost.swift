import AdminMessages
import Base
import ClusterMessages
import Codec
import Loop
import Report
import Ring
import Settings
import Store

/// Runs the `RestoreReview` of this node: asks the other nodes, persists their answers, and changes the map.
/// On the cluster's loop.
final class RestoreReviewHost: @unchecked Sendable {
  @safe unowned(unsafe) let cluster: ClusterHost
  private let loop: EventLoop
  private var review: RestoreReview
  /// The stages that are persisted. Replication, moves and the deletion of copies go by these.
  private(set) var stages: [UInt16: RestoreReview.Stage]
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
  init(cluster: ClusterHost) throws(Fault) {
    self.cluster = cluster
    loop = cluster.loop
    review = RestoreReview(
      own: cluster.own, slots: try RestoredRows(store: cluster.node.store).all(),
      isFirstStart: cluster.node.restoration.value?.revocations == .unasked,
      canHold: cluster.settings.copies)
    stages = review.stages
    cluster.observers.append { [self] _ in advance() }
    serve("Resolve") { [self] (request: AdminResolveRestoreRequest, _, reply) in
      resolve(request.keep, reply)
    }
    serve("Reviewed") { [self] (request: ClusterYieldRequest, _, reply) in
      do throws(Fault) { try node.note(highest: request.highest) } catch {
        return reply(.failure(error))
      }
      // The last owner has compared all replicas, and its own rows must not count as newer.
      review.forget(request.slots.map { UInt16(clamping: $0.slot) })
      replyOnceWritten([], reply)
    }
    serve("Yield") { (request: ClusterYieldRequest, owner, reply) in
      guard let keeper = cluster.keeper else {
        return reply(.failure(Fault(.unavailable, "\(cluster.name) does not host the metadata")))
      }
      let slots = request.slots.map { (UInt16(clamping: $0.slot), $0.epoch, NodeID($0.heir)) }
      keeper.change({ $0.ledger.yield(slots, of: owner) }) { reply($0.map { _ in [] }) }
    }
  }

  private func serve<Request: ProtoMessage>(
    _ method: String,
    _ handler: @escaping @Sendable (Request, NodeID, @escaping ClusterCalls.Reply) -> Void
  ) {
    cluster.calls.serve(method) { [self] from, bytes, reply in
      loop.post { [self] in
        if cluster.isSealed { return reply(.failure(Fault(.draining))) }
        guard let request = try? Request(decoding: bytes) else {
          return reply(.failure(Fault(.badRequest, "a \(method) request that cannot be read")))
        }
        handler(request, from, reply)
      }
    }
  }

  private var node: NodeHost { cluster.node }
  private var now: Instant { loop.now.monotonic }
  private func names(_ nodes: some Sequence<NodeID>) -> [String] {
    nodes.map { cluster.relays[$0]?.name ?? $0.description }.sorted()
  }

  /// The version of a slot whose rows still come from the backup.
  func backup(of slot: UInt16) -> SlotVersion? { review.slots[slot]?.backup }

  /// Takes note of slots whose rows, and whose row of the review, another node's data has replaced.
  func receiveReplaced(_ slots: [UInt16]) {
    review.forget(slots)
    for slot in slots { stages[slot] = nil }
    // A write of the review that is under way may put the rows back.
    if isWriting { isStale = true }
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
    let (changes, next, waiting) = (review.takeChanges(), review.stages, whenWritten)
    (whenWritten, isStale) = ([], false)
    if changes.isEmpty {
      act(on: next)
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
    let written = HeldWork<Fault?> { [self] fault in
      isWriting = false
      if let fault {
        node.log.error("cannot persist the review of restored slots", ["why": .of(fault)])
        review.receiveUnwritten(changes)
        tickLater()
      } else {
        act(on: next.filter { stages[$0.key] != nil })
      }
      for done in waiting { done(fault) }
      if isStale, fault == nil { advance() }
    }
    node.store.submit(set, synced: true, usesReserve: true) { [loop] result in
      let fault: Fault? = if case .failure(let fault) = result { fault } else { nil }
      loop.post { written.call(fault) }
    }
  }

  private func replyOnceWritten(_ answer: [UInt8], _ reply: @escaping ClusterCalls.Reply) {
    whenWritten.append { reply($0.map { .failure($0) } ?? .success(answer)) }
    advance()
  }

  private func act(on next: [UInt16: RestoreReview.Stage]) {
    if cluster.isSealed { return }
    let map = cluster.map.value
    if next != stages {
      let ended = stages.keys.filter { next[$0] == nil }
      stages = next
      cluster.tellCopies(map, again: true)
      if ended.contains(where: { map.move(of: $0) != nil }) { cluster.moves?.lookForSources() }
    }
    let own = stages.filter { map.version > 0 && map.owner(of: $0.key) == cluster.own }
    report(Array(own.values))
    if own.isEmpty { return }
    tickLater()
    guard cluster.proof.phase == .proved, !cluster.exile.isOn else { return }
    for peer in map.nodes where peer.id != cluster.own && peer.state != .gone { ask(peer.id) }
    verify(own.filter { $0.value == .verifying }.keys.sorted())
    yield(own, by: map)
  }

  private func tickLater() {
    if isTicking { return }
    isTicking = true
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
    let request = ClusterCopiesRequest(slots: SlotList.write(slots), reviews: true).encoded()
    cluster.calls.ask(peer, "Copies", request, timeout: .milliseconds(Limits.copyCallMilliseconds))
    { [self] result in
      if !result.isUnanswered { review.receiveWord(at: now) }
      var answer = (try? result.get()).flatMap { try? ClusterCopiesResponse(decoding: $0) }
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
      let (rest, isComplete) = (left.dropFirst(slots.count), isComplete && later.isEmpty)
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
    guard !slots.isEmpty, !isVerifying, let copies = cluster.copies else { return }
    isVerifying = true
    copies.loop.post { [self] in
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

  /// Gives the yielding slots of one new owner to it.
  private func yield(_ own: [UInt16: RestoreReview.Stage], by map: RingMap) {
    if isYielding { return }
    var byHeir: [NodeID: [ClusterYieldedSlot]] = [:]
    for case (let slot, .yielding(let heir)) in own {
      byHeir[heir, default: []].append(
        ClusterYieldedSlot(slot: UInt32(slot), epoch: map.epoch(of: slot), heir: heir.value))
    }
    guard let (heir, slots) = byHeir.randomElement() else { return }
    isYielding = true
    // A single replica may lack acknowledged revocations, and it replaces the rows to which they were applied again.
    if slots.contains(where: { review.slots[UInt16($0.slot)]?.newer.count == 1 }) {
      node.doubtRevocations()
    }
    let request = ClusterYieldRequest(
      slots: slots.sorted { $0.slot < $1.slot }, highest: node.highestBase.value
    ).encoded()
    cluster.calls.ask(heir, "Reviewed", request, timeout: cluster.patience) { [self] result in
      if case .failure(let fault) = result, fault.code != .unimplemented { return endYield(fault) }
      let keeper = cluster.usesEtcd ? cluster.own : cluster.host
      cluster.calls.ask(keeper, "Yield", request, timeout: cluster.patience) { [self] result in
        if case .failure(let fault) = result { return endYield(fault) }
        node.log.warn(
          "restored slots go to a node with newer replicas",
          ["slots": .of(slots.count), "node": .of(names([heir])[0])])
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

  private func resolve(
    _ keep: AdminResolveRestoreRequestKeep, _ reply: @escaping ClusterCalls.Reply
  ) {
    let slots = review.undecided
    let answer = AdminResolveRestoreResponse(
      node: cluster.name, slots: UInt32(slots.count),
      newer: names(Set(slots.flatMap { review.slots[$0]!.newer.keys })),
      unheard: names(review.unheard))
    switch keep {
    case .backup: review.keepBackup()
    case .replicas where answer.unheard.isEmpty:
      review.keepReplicas()
      if !slots.isEmpty { node.doubtRevocations() }
    case .replicas:
      let text =
        "\(answer.unheard.joined(separator: ", ")) may have the newest replicas: start it, or run "
        + "posthouse node forget \(answer.unheard[0]) --allow-loss"
      return reply(.failure(Fault(.conflict, text)))
    default: return reply(.success(answer.encoded()))
    }
    node.log.warn(
      "an operator has decided between the backup and newer replicas",
      ["keep": .of(keep == .backup ? "backup" : "replicas"), "slots": .of(slots.count)])
    replyOnceWritten(answer.encoded(), reply)
  }

  private func report(_ own: [RestoreReview.Stage]) {
    let check = "rollback"
    guard let found = RollbackFinding(own, of: cluster.name, yieldFault, names: { names($0) })
    else { return node.troubles.end(check) }
    node.troubles.say(check, isWarning: found.isWarning, found.text, cure: found.cure)
    if found.needsDecision, cluster.silence.isNews(check, at: now) {
      node.log.error(
        "another node has newer copies of slots than this one, which was put back from a backup",
        ["found": .of(found.text), "do": .of(found.cure)])
    }
  }
}
