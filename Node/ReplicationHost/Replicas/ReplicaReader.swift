import ClusterMessages
import Engine
import NodeCore
import PeerRpc
import Replication
import SlotStore

/// Reads the owner's disk for replicas that catch up, at a bounded rate.
final class ReplicaReader: @unchecked Sendable {
  private unowned let node: NodeContext
  private let loop: EventLoop
  /// The cluster's calls: a connection for replication serves no other method.
  private let calls: ClusterCalls
  /// The time until which the pages read so far use up the rate.
  private var paidUntil = Instant.zero

  init(node: NodeContext, loop: EventLoop, calls: ClusterCalls) {
    self.node = node
    self.loop = loop
    self.calls = calls
  }

  /// Calls `done` on the loop, when the rate allows it.
  func read(
    _ read: ReplicaRead, for follower: NodeID, hasQuorum: Bool,
    _ done: @escaping @Sendable (ReplicaReadResult) -> Void
  ) {
    // The leader hears of a write before its sync, and readers see it after. An empty write waits for that.
    node.store.submit(WriteSet(), synced: false) { [self] _ in
      node.store.read { [self] store in
        var result = ReplicaReadResult.failed
        do throws(Fault) { result = try perform(read, for: follower, in: store) } catch {
          node.log.warn("cannot read a slot for its replicas", ["why": .of(error)])
        }
        let late = lateReplicas(in: result, hasQuorum: hasQuorum, store)
        loop.post { [self, result] in
          if late.isEmpty { return pace(result, done) }
          let request = ClusterSetAsideRequest(slots: SlotList.write(late))
          let timeout = Interval.milliseconds(Limits.replicationCallMilliseconds)
          calls.call(follower, ClusterService.setAside, request, timeout: timeout, on: loop) {
            done($0.fault == nil || $0.fault?.code == .unimplemented ? result : .failed)
          }
        }
      }
    }
  }

  /// Returns the slots whose replicas are about to be overwritten, and may have acknowledged messages that this disk lacks.
  private func lateReplicas(in result: ReplicaReadResult, hasQuorum: Bool, _ store: Store)
    -> [UInt16]
  {
    guard case .starts(let starts, let holdings) = result else { return [] }
    return holdings.filter {
      starts[$0.slot] == .anew && $0.isLate(for: store, hasQuorum: hasQuorum)
    }
    .map(\.slot)
  }

  private func pace(
    _ result: ReplicaReadResult, _ done: @escaping @Sendable (ReplicaReadResult) -> Void
  ) {
    loop.assertCurrent()
    if result.bytes == 0 { return done(result) }
    let now = loop.now.monotonic
    let wait = max(paidUntil, now) - now
    paidUntil =
      now + wait
      + Interval(nanoseconds: Int64(result.bytes * 1_000_000_000 / Limits.catchUpBytesPerSecond))
    if wait < .milliseconds(1) { return done(result) }
    loop.schedule(after: wait) { done(result) }
  }

  private func perform(_ read: ReplicaRead, for follower: NodeID, in store: Store) throws(Fault)
    -> ReplicaReadResult
  {
    switch read {
    case .compare(let holdings, _):
      var starts: [UInt16: ReplicaStart] = try compare(holdings, of: follower, in: store)
      readRebased(holdings, into: &starts, in: store)
      return .starts(starts, of: holdings)
    case .readLog(let slot, let after, _):
      let page = try SlotRows.log(
        slot, after: after, limitBytes: Limits.replicationPageBytes, in: store)
      return .log(page.rows, through: page.through, isNear: page.isNear)
    case .readState(let slot, let after, let isFresh, _):
      return try readState(of: slot, after: after, isFresh: isFresh, in: store)
    }
  }

  private func readState(of slot: UInt16, after: UInt64, isFresh: Bool, in store: Store)
    throws(Fault) -> ReplicaReadResult
  {
    let rest = try SlotRows.log(slot, after: after, limitBytes: .max, in: store)
    let log = try SlotRows.floor(slot, in: store) + rest.rows
    return .state(
      try SlotRows.state(
        slot, isFresh: isFresh, pieceBytes: Limits.replicationPageBytes, in: store),
      log: log)
  }

  /// Reads the slots whose replicas have the whole log but lack a new base, as many as fill a request. A restore leaves thousands
  /// of those, and one at a time each would cost two reads and a synced request.
  private func readRebased(
    _ holdings: [ReplicaHolding], into starts: inout [UInt16: ReplicaStart], in store: Store
  ) {
    var bytes: Int = 0
    for one in holdings where bytes < Limits.replicationRequestBytes {
      let anew: Bool = one.last == 0
      guard starts[one.slot] == (anew ? .anew : .behind(one.last)),
        let loss = try? SlotLossRows(store: store).loss(of: one.slot), one.base < loss.base,
        (try? store.slotHead(one.slot)) == one.last,
        let rows = try? readState(of: one.slot, after: one.last, isFresh: anew, in: store),
        case .state(let parts, let log) = rows
      else { continue }
      starts[one.slot] = .read(state: parts, log: log, anew: anew)
      bytes += rows.bytes
    }
  }

  private func compare(_ holdings: [ReplicaHolding], of follower: NodeID, in store: Store)
    throws(Fault)
    -> [UInt16: ReplicaStart]
  {
    // After a restore that version 0.1.0 began, only the bases tell which replicas are from before it.
    let isUnreviewed = node.restoration.value?.isReviewed == false
    let losses = SlotLossRows(store: store)
    let used = try SlotRows.used(of: holdings.map(\.slot), in: store)
    var starts: [UInt16: ReplicaStart] = [:]
    for one in holdings {
      // One slot that cannot be read must not keep the others from being replicated.
      guard let mark = try? SlotRows.mark(one.slot, one.last, in: store) else {
        starts[one.slot] = .later
        continue
      }
      if one.isEmpty, !used.contains(one.slot) {
        starts[one.slot] = .empty
      } else if one.last > 0, one.mark == mark {
        starts[one.slot] = .behind(one.last)
      } else if isUnreviewed, one.isOfOwner, !one.isEmpty, let loss = try losses.loss(of: one.slot),
        loss.why == SlotLossReason.restored.rawValue, one.base < loss.base
      {
        starts[one.slot] = .newer
      } else {
        starts[one.slot] = .anew
      }
    }
    let newer = starts.values.count { $0 == .newer }
    if newer > 0 {
      let cure =
        "to keep the replicas: stop this node, move its data directory away, start it, and run "
        + "posthouse node replace; to keep the backup: apply --replicas 1, then --replicas 3"
      node.log.error(
        RecoveryReport.logLine, ["node": .of(follower), "slots": .of(newer), "do": .of(cure)])
    }
    return starts
  }
}
