import AdminMessages
import ClusterMessages
import ControlPlane
import DataPlane
import NodeCore
import Ownership
import PeerRpc
import Replication
import SlotStore

/// Hosts the `OwnerRecovery`: asks the voters, persists the `DiskRecord`, and carries out the verdicts.
package final class RecoveryHost: @unchecked Sendable {
  private unowned let host: SlotHost
  private unowned let cluster: ClusterHost
  private let loop: EventLoop
  private let row: RecoveryRow
  private var recovery: OwnerRecovery
  private var report = RecoveryReport()
  private var asking: Set<NodeID> = []
  /// The slots whose verdicts are being carried out.
  private var deciding: Set<UInt16> = []
  /// The slots that wait for `backup resolve`, ascending.
  private(set) var undecided: [UInt16] = []
  private var disputed = DisputedSlots()
  /// The held slots whose accounts may be out of date, as the gate knows them.
  private var doubted: Set<UInt16> = []
  private var isTicking = false
  /// `disk` has changes that are not submitted.
  private var isDirty = false

  private static let pause = Interval.milliseconds(50)
  private static let callTimeout = Interval.seconds(2)

  /// Before the node listens for others.
  init(host: SlotHost, _ row: RecoveryRow) {
    self.host = host
    self.row = row
    cluster = host.cluster
    loop = host.cluster.loop
    recovery = OwnerRecovery(
      own: cluster.own, disk: row.disk, waitsForQuorum: cluster.settings.waitsForQuorum,
      replicates: cluster.settings.replicates)
    recovery.awaitsWitness = node.restoration.value?.revocations == .unasked
    withholdAccounts()
    cluster.observers.append { [self] _ in advance() }
    cluster.serve(ClusterService.resolve) { [self] request, _, reply throws(Fault) in
      reply(.success(try resolve(request.keep)))
    }
  }

  private var node: NodeContext { cluster.node }
  private var now: Instant { loop.now.monotonic }

  var engine: OwnerRecovery { recovery }
  var disk: DiskRecord { recovery.disk }
  /// The slots of this node that wait for their election, ascending.
  var held: [UInt16] { recovery.held(in: cluster.map.value) }

  // MARK: the disk

  /// See `OwnerRecovery.forget`. The row is large and replicas get in sync one by one, so changes gather for a moment.
  func forget(_ slots: [UInt16], keepingDoubts: Bool = false) {
    guard recovery.forget(slots, keepingDoubts: keepingDoubts), !exchange(&isDirty, with: true)
    else { return }
    loop.schedule(after: Self.pause) { [self] in flush() }
  }

  /// Before a map makes this node an owner: a rank that stayed on disk would look like a volume that was set back.
  private func flush() {
    if isDirty, !cluster.isSealed { persist(isClean: false) }
  }

  /// Called before the map is written.
  func prepare(for map: RingMap, since before: RingMap) {
    if recovery.prepare(for: map, since: before) { isDirty = true }
    flush()
  }

  /// Forgets the slots of other nodes, once the map has long been up to date: none of them is this node's from an earlier run.
  func forgetOthers() {
    let map = cluster.map.value
    forget(disk.ranks.keys.filter { map.owner(of: $0) != cluster.own }, keepingDoubts: true)
    recovery.confirmMap()
    forget([map.nextSlot])
  }

  /// Replication reads the disk behind this write, so no follower gets a rank of this run before the row is synced.
  private func persist(isClean: Bool) {
    isDirty = false
    node.store.submit(row.write(disk, isClean: isClean), synced: true, usesReserve: true) { _ in }
  }

  /// Notes a clean stop, behind the run's last write.
  package func noteStop() {
    loop.assertCurrent()
    persist(isClean: row.wasClean || cluster.status.phase == .proved && held.isEmpty)
  }

  func receiveReplacedDisk(in map: RingMap) throws(Fault) {
    recovery.receiveReplacedDisk(in: map)
    try node.store.write(row.write(disk, isClean: false), synced: true)
    withholdAccounts()
    host.updateReplicationTargets(again: true)
  }

  private func withholdAccounts() {
    let slots = Set(held.filter { !disk.trust(in: $0).isTrustworthy })
    if exchange(&doubted, with: slots) != slots { cluster.gate.setAwaitingElection(slots) }
  }

  // MARK: votes

  func receiveWitness() {
    recovery.awaitsWitness = false
    advance()
  }

  func receiveRestart(of peer: NodeID) { recovery.discardAnswers(of: peer, at: now) }

  /// Asks what is open, and carries out what is decided.
  func advance() {
    loop.assertCurrent()
    defer { withholdAccounts() }
    let map = cluster.map.value
    guard host.isFit, map.version > 0 else { return }
    forget(recovery.inherited(in: map))
    let open = recovery.questions(in: map, at: now)
    let verdicts = recovery.verdicts(in: map, at: now)
    undecided = verdicts[.needsOperator] ?? []
    disputed.receive(verdicts, held: held)
    for (verdict, decided) in verdicts.sorted(by: { $0.value[0] < $1.value[0] }) {
      // A slot that is being opened would not see its new base.
      let isCleanWin = verdict == .serve || verdict == .serveIfMapIsCurrent
      let slots = decided.filter {
        !deciding.contains($0) && (isCleanWin || host.moves.states.isIdle($0))
      }
      if !slots.isEmpty { carry(verdict, slots, by: map) }
    }
    let waiting = held.count - undecided.count
    report.update(waiting: waiting, for: names(open.keys), dispute(undecided), on: node, at: now)
    if waiting == 0, undecided.isEmpty { return }
    for (voter, slots) in open where !asking.contains(voter) { ask(voter, slots, by: map) }
    if waiting == 0 || exchange(&isTicking, with: true) { return }
    loop.schedule(after: Self.pause) { [self] in
      isTicking = false
      advance()
    }
  }

  private func ask(_ voter: NodeID, _ slots: [UInt16], by map: RingMap) {
    asking.insert(voter)
    let isRestored = slots.contains { disk.trust(in: $0) == .restored }
    let request = ClusterCopiesRequest(
      slots: SlotList.write(slots), reviews: isRestored, recovers: true)
    // Version 0.2.0 reads all heads and accounts for a restored owner.
    let isSlow = isRestored && map.clusterVersion < .elections
    let timeout = isSlow ? .milliseconds(Limits.replicationCallMilliseconds) : Self.callTimeout
    cluster.calls.ask(voter, ClusterService.copies, request, timeout: timeout) { [self] result in
      loop.schedule(after: Self.pause) { [self] in asking.remove(voter) }
      // A version without replication has no replicas.
      let isOld = result.fault?.code == .unimplemented
      guard !cluster.isSealed, let answer = isOld ? .init() : try? result.get() else { return }
      do throws(Fault) {
        try node.note(highest: answer.holdings.reduce(answer.highest) { max($0, $1.base) })
      } catch {
        return retry([], after: error)
      }
      let votes = answer.testimonies(on: slots, in: map)
      if recovery.receive(votes, from: voter, by: map, at: now) { persist(isClean: false) }
      advance()
    }
  }

  // MARK: verdicts

  private func carry(_ verdict: OwnerRecovery.Verdict, _ slots: [UInt16], by map: RingMap) {
    if verdict != .needsOperator { deciding.formUnion(slots) }
    do throws(Fault) {
      switch verdict {
      case .needsOperator: break
      case .serve: release(slots)
      case .serveIfMapIsCurrent: release(slots, ifCurrent: map)
      case .rebase(let trust, let isRollback, let isRecorded):
        let reason = isRollback ? .rolledBack : SlotLossReason(trust)
        try NewBase.raise(for: slots, reason, by: map, isRecorded: isRecorded, in: cluster.plane)
        release(slots)
      case .yield(let winner, let isClean): yield(slots, to: winner, isClean: isClean, by: map)
      case .reopen:
        let request = ClusterReopenRequest(version: map.version)
        cluster.calls.ask(
          host.keeperNode, ClusterService.reopen, request, timeout: cluster.callTimeout
        ) { [self] in retry(slots, after: $0.fault) }
      }
    } catch { retry(slots, after: error) }
  }

  private func release(_ slots: [UInt16], ifCurrent map: RingMap) {
    let won = slots.map {
      ClusterYieldedSlot(slot: UInt32($0), epoch: map.epoch(of: $0), heir: cluster.own.value)
    }
    checkMetadata(won, by: map) { [self] in
      let present = cluster.map.value
      let isCurrent = slots.allSatisfy { present.epoch(of: $0) == map.epoch(of: $0) }
      if isCurrent, !cluster.isSealed { release(slots) } else { retry(slots, after: nil) }
    }
  }

  /// Goes on if the metadata and this node still have the version of `map`, and the metadata has the slots' epochs.
  private func checkMetadata(
    _ won: [ClusterYieldedSlot], by map: RingMap, then proceed: @escaping @Sendable () -> Void
  ) {
    let check = ClusterYieldRequest(version: map.version, checked: won)
    cluster.calls.ask(host.keeperNode, ClusterService.yield, check, timeout: cluster.callTimeout) {
      [self] result in
      // A promise in an earlier version would replace those of the present one.
      guard result.fault == nil, cluster.map.value.version == map.version else {
        return retry(won.map { UInt16($0.slot) }, after: result.fault)
      }
      proceed()
    }
  }

  private func release(_ slots: [UInt16]) {
    deciding.subtract(slots)
    recovery.forget(slots)
    persist(isClean: false)
    host.updateReplicationTargets(again: true)
    host.moves.lookForSources()
  }

  /// Lets slots that are still held after a pause get their next verdict.
  private func retry(_ slots: [UInt16], after fault: Fault?) {
    report.fault = fault
    if let fault, cluster.silence.isNews("recovery", at: now) {
      node.log.warn(
        "cannot recover slots after the start", ["slots": .of(slots.count), "why": .of(fault)])
    }
    loop.schedule(after: .milliseconds(Limits.replicationRetryMilliseconds)) { [self] in
      deciding.subtract(slots)
    }
  }

  /// Reads the metadata, gets both promises, and changes the map, as a failover does. Without the read a winner whose map is as
  /// old as its disk could take an earlier election for this one.
  private func yield(_ slots: [UInt16], to winner: NodeID, isClean: Bool, by map: RingMap) {
    let won = slots.map { slot in
      let rank = recovery.election(of: slot, in: map, at: now)?.voters[winner]?.rank ?? .none
      return ClusterYieldedSlot(
        slot: UInt32(slot), epoch: map.epoch(of: slot), heir: winner.value,
        replica: ClusterCopyHolding(rank, of: slot))
    }
    let request = ClusterYieldRequest(
      slots: won, highest: node.highestBase.value, version: map.version, clean: isClean)
    checkMetadata(won, by: map) { [self] in promise(request, of: slots, to: winner, by: map) }
  }

  private func promise(
    _ request: ClusterYieldRequest, of slots: [UInt16], to winner: NodeID, by map: RingMap
  ) {
    if recovery.promise(slots, in: map), winner != cluster.own {
      node.log.warn(
        "replicas are newer than this node's disk: their slots fail over",
        ["slots": .of(slots.count), "peer": .of(cluster.roster.name(of: winner))])
    }
    node.store.submit(row.write(disk, isClean: false), synced: true, usesReserve: true) {
      [self] result in
      loop.post { [self] in
        if let fault = result.fault { return retry(slots, after: fault) }
        if cluster.isSealed { return }
        if winner == cluster.own { return commit(request, of: slots, to: winner, by: map) }
        cluster.calls.ask(winner, ClusterService.reviewed, request, timeout: cluster.callTimeout) {
          [self] result in
          if result.fault?.code == .conflict { recovery.discardAnswers(of: winner, at: now) }
          if let fault = result.fault, fault.code != .unimplemented {
            return retry(slots, after: fault)
          }
          commit(request, of: slots, to: winner, by: map)
        }
      }
    }
  }

  private func commit(
    _ request: ClusterYieldRequest, of slots: [UInt16], to winner: NodeID, by map: RingMap
  ) {
    cluster.calls.ask(host.keeperNode, ClusterService.yield, request, timeout: cluster.callTimeout)
    {
      [self] result in
      if result.fault == nil, winner == cluster.own { recovery.receiveCommit(of: slots, by: map) }
      cluster.maps.wantMap(after: map.revision)
      retry(slots, after: result.fault)
    }
  }

  // MARK: operators

  private func names(_ nodes: some Sequence<NodeID>) -> [String] {
    Set(nodes).map { cluster.roster.name(of: $0) }.sorted()
  }

  private func dispute(_ slots: [UInt16]) -> AdminResolveRestoreResponse {
    let elections = slots.compactMap { recovery.election(of: $0, in: cluster.map.value, at: now) }
    return AdminResolveRestoreResponse(
      node: cluster.name, slots: UInt32(slots.count), newer: names(elections.flatMap(\.newer)),
      unheard: names(elections.flatMap(\.unheard)))
  }

  private func resolve(_ keep: AdminResolveRestoreRequestKeep) throws(Fault)
    -> AdminResolveRestoreResponse
  {
    advance()
    let answer = dispute(disputed.slots)
    guard keep == .backup || keep == .replicas else { return answer }
    if keep == .replicas, let first = answer.unheard.first {
      throw Fault(
        .conflict,
        "\(answer.unheard.joined(separator: ", ")) may have the newest replicas: start it, or run "
          + "posthouse node forget \(first) --allow-loss")
    }
    node.log.warn(
      "an operator has decided between the backup and newer replicas",
      ["keep": .of(keep == .backup ? "backup" : "replicas"), "slots": .of(disputed.slots.count)])
    recovery.receive(keep == .backup ? .rollBack : .allowLoss, for: disputed.slots)
    advance()
    return answer
  }
}

extension SlotLossReason {
  fileprivate init(_ trust: ReplicaTrust) {
    switch trust {
    case .restored: self = .restored
    case .replaced: self = .accepted
    case .unproven, .synced, .intact: self = .unverified
    }
  }
}
