import Base
import Engine
import Loop
import Report
import Ring
import Store

// The reads of the disk that bring copies up, at a bounded rate.
extension SlotCopies {
  func carry(_ effect: CopyEffect, _ one: Follower) {
    switch effect {
    case .compare(let holdings, let ticket):
      let isUnreviewed = node.restoration.value?.isReviewed == false
      read(one, ticket, bytes: { _ in 0 }) { store throws(Fault) in
        try SlotCopies.compare(holdings, isUnreviewed: isUnreviewed, in: store)
      } then: { [self] sender, starts, effects in
        noteNewer(starts, on: one)
        var starts = starts
        for slot in starts.keys where undecided.contains(slot) { starts[slot] = .newer }
        // Two copies that differ from what is here are not replaced at once: one of them may be all there is.
        let others = followers.filter { $0 !== one && $0.trouble.isEmpty }
        for copy in holdings where starts[copy.slot] == .anew && copy.last > 0 {
          if others.contains(where: { $0.sender.isReplacing(copy.slot) }) {
            starts[copy.slot] = .later
          }
        }
        sender.receiveStarts(starts, ticket: ticket, at: now, into: &effects)
      }
    case .readLog(let slot, let after, let ticket):
      read(one, ticket, bytes: { $0.rows.count }) { store throws(Fault) in
        try SlotRows.log(slot, after: after, limitBytes: Limits.copyPageBytes, in: store)
      } then: { sender, page, effects in
        sender.receiveLog(
          page.rows, through: page.through, isNear: page.isNear, ticket: ticket, into: &effects)
      }
    case .readState(let slot, let after, let isFresh, let ticket):
      read(one, ticket, bytes: { $0.log.count + $0.state.reduce(0) { $0 + $1.count } }) {
        store throws(Fault) in
        let rest = try SlotRows.log(slot, after: after, limitBytes: .max, in: store)
        return (
          log: try SlotRows.floor(slot, in: store) + rest.rows,
          state: try SlotRows.state(
            slot, isFresh: isFresh, pieceBytes: Limits.copyPageBytes, in: store)
        )
      } then: { sender, found, effects in
        sender.receiveState(found.state, log: found.log, ticket: ticket, into: &effects)
      }
    }
  }

  /// Reads beside the loop, and goes on with the answer when the rate allows it.
  private func read<Found: Sendable>(
    _ one: Follower, _ ticket: UInt64, bytes: @escaping (Found) -> Int,
    _ work: @escaping @Sendable (Store) throws(Fault) -> Found,
    then: @escaping (inout CopySender, Found, inout [CopyEffect]) -> Void
  ) {
    let after = HeldWork<Result<Found, Fault>> { [self] result in
      if isOver { return }
      // The rows that were read may be newer than the changes handed in so far.
      drain()
      var effects: [CopyEffect] = []
      switch result {
      case .success(let found): then(&one.sender, found, &effects)
      case .failure(let fault):
        node.log.warn("a slot cannot be read for its copies", ["why": .of(fault)])
        one.sender.receiveUnread(ticket: ticket, at: now, into: &effects)
      }
      releaseWaiters()
      goOn(one, effects)
    }
    let cost = HeldWork<Result<Found, Fault>> { [self] result in
      guard case .success(let found) = result, bytes(found) > 0 else { return after.call(result) }
      let time = Int64(bytes(found) * 1_000_000_000 / Limits.copyBytesPerSecond)
      let wait = max(paidUntil, now) - now
      paidUntil = max(paidUntil, now) + Interval(nanoseconds: time)
      if wait.nanoseconds < 1_000_000 { return after.call(result) }
      loop.schedule(after: wait) { after.call(result) }
    }
    node.store.read { [loop] store in
      let result = Result { () throws(Fault) in try work(store) }
      loop.post { cost.call(result) }
    }
  }

  /// `isUnreviewed`: version 0.1.0 began the last restore, so only the bases tell which replicas are from before it.
  private static func compare(
    _ holdings: [CopyHolding], isUnreviewed: Bool, in store: Store
  ) throws(Fault) -> [UInt16: CopyStart] {
    let losses = SlotLossRows(store: store)
    let used = try SlotRows.used(of: holdings.map(\.slot), in: store)
    var starts: [UInt16: CopyStart] = [:]
    for one in holdings {
      // One slot that cannot be read must not keep the others from having copies.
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
        // This disk is an older one that was put back, and the copy is from the time before.
        starts[one.slot] = .newer
      } else {
        starts[one.slot] = .anew
      }
    }
    return starts
  }

  /// Logs the replicas that an unreviewed restore leaves as they are.
  private func noteNewer(_ starts: [UInt16: CopyStart], on one: Follower) {
    let newer = starts.values.count { $0 == .newer }
    if newer == 0 { return }
    node.log.error(
      "another node has newer copies of slots than this one, which was put back from a backup",
      [
        "node": .of(one.id), "slots": .of(newer),
        "do": .of(
          "to keep the replicas: stop this node, move its data directory away, start it, and run "
            + "posthouse node replace; to keep the backup: apply --replicas 1, then --replicas 3"),
      ])
  }
}

/// Work of one loop that passes through another thread.
final class HeldWork<Value>: @unchecked Sendable {
  private let work: (Value) -> Void
  init(_ work: @escaping (Value) -> Void) { self.work = work }
  func call(_ value: Value) { work(value) }
}
