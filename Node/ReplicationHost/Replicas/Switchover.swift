import ClusterMessages
import ControlPlane
import DataPlane
package import NodeCore
import Ownership
import PeerRpc
import Replication
import SlotStore

/// Hands this node's slots to their followers when it stops or its disk is full. On the cluster's loop.
///
/// A switchover is a failover that the owner asks for, so the followers' promises and the ballot alone keep acknowledged messages
/// safe. The owner seals the slots first only so that no request is under way: held requests go on at the new owner. Nothing is
/// persisted here, and a slot may be unsealed whatever has become of its commit.
///
/// A stop runs rounds for at most half of `drain`, and a second SIGTERM or SIGINT ends them at once. No round begins with fewer
/// than three replicas, with failovers or quorums off, while etcd is known to be down, or in a hot restart. A follower that is
/// down, stopping or too old ends the switchover after one poll. Slots that stay fail over when the node has fallen silent.
package final class Switchover: @unchecked Sendable {
  private final class Run: @unchecked Sendable {
    let isForStop: Bool
    var rounds: SwitchoverRounds
    /// The slots of the round under way, and the number of those that still finish requests.
    var slots: [UInt16] = []
    var busyCount = 0
    /// The timeout of the round's seals; nil: no seal is waited for.
    var sealTimer: TimerID?
    init(isForStop: Bool, until deadline: Instant) {
      self.isForStop = isForStop
      rounds = SwitchoverRounds(until: deadline)
    }
  }

  private unowned let host: SlotHost
  private unowned let cluster: ClusterHost
  private let loop: EventLoop
  private var pressure: DiskPressure
  private let loans: PoolLoans
  private var run: Run?
  /// The time until which a node that stops waits for its switchover; nil: the node does not stop.
  private var stopDeadline: Instant?
  private var isAbandoned: Bool = false
  /// The switchover of a stop has ended. From any thread.
  package let isFinished = Guarded(false)
  /// The node stops, and slots of lanes are still on their way to a borrower. From any thread.
  package let isLending = Guarded(false)

  init(host: SlotHost) {
    self.host = host
    cluster = host.cluster
    loop = cluster.loop
    loans = PoolLoans(host: host)
    pressure = DiskPressure(minFree: cluster.node.settings.diskMinFreeBytes)
  }

  var isStopping: Bool { stopDeadline != nil }
  /// Whether owners are to hand no slot to this node.
  var declinesSlots: Bool { isStopping || pressure.declinesSlots }
  var lacksSpace: Bool { pressure.lacksSpace }

  private var now: Instant { loop.now.monotonic }
  private var timeout: Interval { cluster.settings.failoverAfter }
  private var ownedCount: Int { cluster.map.value.load(of: cluster.own).owned }

  // MARK: causes

  /// Takes a sample of the disk, once a second.
  package func receiveDisk(free: UInt64, isRefusing: Bool) {
    pressure.observe(free: free, isRefusing: isRefusing, at: now)
    // An embedded store on a disk without any space could neither commit the promises nor end them.
    let canCommit = !cluster.hostsMetadata || free > Limits.replicationPageBytes
    if !declinesSlots { loans.reclaim() }
    guard pressure.isFull, canCommit, !isStopping else { return }
    loans.lend()
    if run == nil { begin() }
  }

  /// Begins the switchover of a stop, after the one under way.
  package func beginStop(within limit: Interval) {
    stopDeadline = now + limit
    host.follower.refresh()
    if run == nil { begin() }
    lendForStop()
  }

  /// Goes on for as long as the rounds do, as a lent slot may have been on its way back.
  private func lendForStop() {
    if isAbandoned { return }
    loans.lend { [self] areLeaving in
      isLending.value = areLeaving
      guard areLeaving || run != nil else { return finishStop() }
      loop.schedule(after: .milliseconds(Limits.moveTickMilliseconds)) { [self] in lendForStop() }
    }
  }

  private func finishStop() {
    // Other nodes' sealed slots would wait for etcd's election.
    guard ownedCount == 0 else { return isFinished.value = true }
    cluster.etcd.resign { [isFinished] in isFinished.value = true }
  }

  /// Gives the switchover up, as the node stops now. Sealed slots are served again.
  package func abandon(why: String) {
    isAbandoned = true
    guard run != nil || isLending.value else { return }
    host.moves.release(run.take()?.slots ?? [])
    cluster.node.log.warn(
      "the hand-over of slots is cut short", ["left": .of(ownedCount), "why": .of(why)])
  }

  private func begin() {
    invariant(run == nil, "one switchover at a time")
    let next = Run(
      isForStop: isStopping, until: stopDeadline ?? now + .seconds(Limits.switchoverSeconds))
    run = next
    poll(next)
  }

  private func end(_ run: Run, _ obstacle: Fault? = nil) {
    self.run = nil
    let count = run.rounds.handedOver
    let left = ownedCount
    if count > 0 || obstacle != nil && run.isForStop {
      let cause = run.isForStop ? "the node stops" : "the disk is full"
      cluster.node.log.info(
        "slots handed over to followers",
        [
          "slots": .of(count), "left": .of(left),
          "why": .of(obstacle.map { "\(cause); \($0)" } ?? cause),
        ])
    }
    if isStopping, !run.isForStop { begin() }
  }

  // MARK: a round

  private func carry(_ step: SwitchoverRounds.Step, _ run: Run) {
    switch step {
    case .commit(let slots): seal(slots, run)
    case .wait(let pause): loop.schedule(after: pause) { [self] in poll(run) }
    case .end: end(run)
    }
  }

  private func poll(_ run: Run) {
    guard self.run === run else { return }
    guard host.isFit, timeout.nanoseconds > 0, cluster.metadata.outage == nil,
      host.leader.needsQuorum
    else { return end(run) }
    // On a lossy link between regions, an answer can take a second.
    let longest = Interval(nanoseconds: timeout.nanoseconds / 2)
    host.leader.update { [self] leader in
      let now = host.leader.loop.now.monotonic
      let silent = Set(leader.followers.filter { $0.silence(at: now) > longest }.map(\.id))
      loop.post { [self] in poll(run, without: silent) }
    }
  }

  private func poll(_ run: Run, without silent: Set<NodeID>) {
    guard self.run === run else { return }
    let slots = SwitchoverRounds.candidates(of: cluster.own, in: cluster.map.value, silent: silent)
      .filter { !host.isPinned($0) }
    if slots.isEmpty {
      return end(run, silent.isEmpty ? nil : Fault(.unavailable, "a follower does not answer"))
    }
    ask(slots, commits: false, run) { [self] result in
      switch result {
      case .success(let answer): receivePoll(answer, run)
      case .failure(let fault): end(run, fault)
      }
    }
  }

  private func receivePoll(_ answer: ClusterSwitchoverResponse, _ run: Run) {
    let map = cluster.map.value
    let ready = ((try? SlotList.read(answer.slots)) ?? [])
      .filter { Int($0) < map.slotCount && map.owner(of: $0) == cluster.own }
    let outranked = (try? SlotList.read(answer.outranked)) ?? []
    if !outranked.isEmpty { host.leader.update { $0.renewRanks(of: outranked) } }
    cluster.node.store.read { [self] store in
      let used = (try? SlotRows.used(of: ready, in: store)) ?? Set(ready)
      loop.post { [self] in
        guard self.run === run else { return }
        carry(
          run.rounds.receivePoll(
            ready: ready, used: used, areOutranked: !outranked.isEmpty, at: now), run)
      }
    }
  }

  private func seal(_ slots: [UInt16], _ run: Run) {
    let moves = host.moves!
    // A move by pages may last for minutes, so its slot fails over without a seal.
    let copying = slots.filter(moves.isCopyingPages)
    let reserved = moves.reserve(slots)
    run.slots = copying + reserved
    run.busyCount = reserved.count
    if reserved.isEmpty { return commit(run) }
    let timer = loop.schedule(after: .milliseconds(Limits.switchoverSealMilliseconds)) { [self] in
      commit(run)
    }
    run.sealTimer = timer
    for slot in reserved {
      moves.gate.seal(slot, serial: moves.nextSerial()) { [self] in
        loop.post { [self] in
          guard run.sealTimer == timer else { return }
          run.busyCount -= 1
          if run.busyCount == 0 { commit(run) }
        }
      }
    }
  }

  private func commit(_ run: Run) {
    if let timer = run.sealTimer.take() { loop.cancel(timer) }
    guard self.run === run else { return }
    if run.slots.isEmpty { return finishRound(run, nil) }
    host.election.notePlanned(cluster.own)
    ask(run.slots, commits: true, run) { [self] result in
      switch result {
      case .success(let answer):
        if cluster.maps.newest.revision < answer.revision {
          cluster.maps.wantMap(after: cluster.maps.newest.revision)
        }
        awaitMap(answer.revision, until: now + timeout, run)
      case .failure(let fault): finishRound(run, fault)
      }
    }
  }

  /// Waits until the loops have let go of the slots that the map of this revision has given away.
  private func awaitMap(_ revision: UInt64, until deadline: Instant, _ run: Run) {
    guard self.run === run else { return }
    let areReleased = !run.isForStop || host.moves.states.fenced.isEmpty
    if cluster.map.value.revision >= revision, areReleased {
      return finishRound(run, nil)
    }
    if now >= deadline {
      return finishRound(run, Fault(.deadlineExceeded, "the new map is not persisted here"))
    }
    loop.schedule(after: .milliseconds(5)) { [self] in awaitMap(revision, until: deadline, run) }
  }

  private func finishRound(_ run: Run, _ fault: Fault?) {
    let map = cluster.map.value
    let count = run.slots.count { map.owner(of: $0) != cluster.own }
    host.moves.release(exchange(&run.slots, with: []))
    let step = run.rounds.receiveCommit(count: count, at: now)
    if let fault { end(run, fault) } else { carry(step, run) }
  }

  /// Asks the node that leads the failover: this one with etcd, else the host of the embedded store.
  private func ask(
    _ slots: [UInt16], commits: Bool, _ run: Run,
    _ done: @escaping @Sendable (Result<ClusterSwitchoverResponse, Fault>) -> Void
  ) {
    let request = ClusterSwitchoverRequest(
      slots: SlotList.write(slots), commits: commits, requiresSpace: !run.isForStop)
    // A call to this node itself has no deadline of its own.
    let isOpen = Guarded(true)
    let finish: ClusterCalls.Answer<ClusterSwitchoverResponse> = { [self] result in
      guard isOpen.value, self.run === run else { return }
      isOpen.value = false
      done(result)
    }
    loop.schedule(after: timeout) { finish(.failure(Fault(.deadlineExceeded))) }
    cluster.calls.ask(host.keeperNode, ClusterService.switchover, request, timeout: timeout, finish)
  }
}
