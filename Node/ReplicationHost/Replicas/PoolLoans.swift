import ClusterMessages
import ControlPlane
import NodeCore
import Replication

/// Lends this node's slots of small pools while it declines slots, and reclaims them afterwards. On the cluster's loop.
///
/// This type only changes the map. `SlotMoves` hands the slots over.
///
/// The lanes take no new calls first, so that their logs shrink. After the hand-over, callers and workers attach to the same
/// lanes at the borrower, and their leases go on. The slots of a bound tenant are never lent.
///
/// A stop waits for loans for seven eighths of `drain`, and not at all if no node can borrow. A slot that is not copied by then
/// stays, and its lanes are unreachable until the node is back. A disk that suddenly falls below an eighth of `disk.min_free`
/// stores no renewals, so running calls then survive only if the loan finishes within their leases.
final class PoolLoans: @unchecked Sendable {
  private unowned let host: SlotHost
  private unowned let cluster: ClusterHost
  private var borrowers: Borrowers
  /// No change of the map is asked for before this time.
  private var asksAt: Instant = .zero

  init(host: SlotHost) {
    self.host = host
    cluster = host.cluster
    borrowers = Borrowers(own: cluster.own)
  }

  private var now: Instant { cluster.loop.now.monotonic }
  private var mayChangeMap: Bool { host.isFit && cluster.metadata.outage == nil }

  private var slots: [UInt16] {
    let map: RingMap = cluster.map.value
    return map.lendableSlots.filter { map.owner(of: $0) == cluster.own && !host.isPinned($0) }
  }

  /// Takes one step. `done` hears whether slots are still leaving.
  func lend(_ done: @escaping @Sendable (Bool) -> Void = { _ in }) {
    guard mayChangeMap, cluster.settings.replicates, !slots.isEmpty else { return done(false) }
    host.leader.update { [self] leader in
      let time: Instant = host.leader.loop.now.monotonic
      var fitness: [NodeID: Bool] = [:]
      // A follower without slots gets no requests, so its last answer may be old.
      for link in leader.followers where leader.plan.slots[link.id] != nil {
        fitness[link.id] =
          link.health.problem.isEmpty && !link.health.declinesSlots && !link.isStalled(at: time)
      }
      cluster.loop.post { [self, fitness] in done(lend(fitness: fitness)) }
    }
  }

  private func lend(fitness: [NodeID: Bool]) -> Bool {
    let standing: ClusterStanding = cluster.standing.value
    var fitness: [NodeID: Bool] = fitness
    for node in standing.absentMembers where fitness[node] == nil { fitness[node] = false }
    borrowers.receive(fitness: fitness, at: now)
    let trips: [NodeID: Interval] = standing.roundTrips.mapValues {
      Interval(nanoseconds: $0.median)
    }
    let step: Borrowers.Step = borrowers.nextStep(
      for: slots, in: cluster.map.value, roundTrips: trips)
    if case .lend(let some, let borrower) = step { ask(.lend, some, to: borrower) }
    return step != .end
  }

  func reclaim() {
    guard mayChangeMap else { return }
    let lent: [UInt16] = borrowers.slotsToReclaim(in: cluster.map.value, isPinned: host.isPinned)
    if !lent.isEmpty { ask(.reclaim, lent, to: cluster.own) }
  }

  private func ask(_ step: ClusterMoveRequestStep, _ slots: [UInt16], to target: NodeID) {
    // The answer to the last request may not be persisted yet.
    guard now >= asksAt, cluster.maps.newest.revision == cluster.map.value.revision else { return }
    asksAt = .distantFuture
    cluster.admission.move(step, slots.map { ($0, 0) }, borrower: target, on: cluster.loop) {
      [self] result in
      asksAt = now
      if case .failure(let fault) = result {
        asksAt = now + .milliseconds(Limits.moveRetryMilliseconds)
        guard cluster.silence.isNews("loans", at: now) else { return }
        return cluster.node.log.warn("cannot move the slots of lanes", ["why": .of(fault)])
      }
      cluster.node.log.info(
        step == .lend ? "lending the slots of lanes" : "reclaiming the slots of lanes",
        ["slots": .of(slots.count), "target": .of(cluster.roster.name(of: target))])
    }
  }
}
