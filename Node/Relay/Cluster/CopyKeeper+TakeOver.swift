import Base
import Engine
import Loop
import Report
import Ring
import Store

// The map gives this node slots of which it has copies: the slots are served from the copies. A copy that its owner sealed lacks
// nothing, and one that won a failover lacks no answered change. When an operator gave the owner up, no such proof exists, so
// the channels go on at a number that none of them had (`SlotLoss`).
extension CopyKeeper {
  /// Before the loops hear of a map: slots of which this node has a copy and that are its own by the map are nobody's until they
  /// are open.
  func takeOver(_ map: RingMap) {
    guard let moves = cluster.moves, map.version > 0 else { return }
    fence(map)
    let slots = copies.keys.filter {
      map.owner(of: $0) == cluster.own && moves.targets[$0] == nil && !moves.isChanging.contains($0)
        && !moves.deposed.contains($0)
    }.sorted()
    if slots.isEmpty { return }
    opening.formUnion(slots)
    let elected = slots.count {
      copies[$0]!.isElected(for: map.epoch(of: $0)) && !isPlanned(copies[$0]!)
    }
    cluster.failover?.taken.change { $0 += elected }
    promoted.formUnion(slots.filter { copies[$0]!.isHandedOver(for: map.epoch(of: $0)) })
    let meanwhile = Dictionary(grouping: slots) {
      promoted.contains($0) ? copies[$0]!.owner : .none
    }
    for (owner, some) in meanwhile { moves.gate.set(owner, of: some) }
    var taken: [UInt16: Copy] = [:]
    var waiting: [NodeID: Copy] = [:]
    for slot in slots {
      var set = WriteSet()
      moves.isChanging.insert(slot)
      taken[slot] = giveUp(slot, into: &set)
      waiting[taken[slot]!.owner] = taken[slot]
    }
    let all = taken
    let left = CountDown(waiting.count) { [self] in
      loop.post { [self] in mend(all, map) }
    }
    for copy in waiting.values { whenIdle(copy) { left.step() } }
  }

  /// Whether the copy's owner has asked for the failover.
  private func isPlanned(_ copy: Copy) -> Bool { cluster.failover?.isPlanned(copy.owner) == true }

  /// Makes each copy what it was at one moment, or nothing, and forgets that it was a copy.
  private func mend(_ taken: [UInt16: Copy], _ map: RingMap) {
    node.store.read { [self] store in
      let mended = Result { () throws(Fault) in
        var set = WriteSet()
        let found = try settle(taken, map, into: &set)
        try store.write(set, synced: !found.lost.isEmpty)
        return found
      }
      loop.post { [self] in
        guard case .success(let found) = mended else {
          if case .failure(let fault) = mended {
            node.log.error("copies cannot be taken up yet", ["why": .of(fault)])
          }
          loop.schedule(after: .seconds(1)) { [self] in mend(taken, map) }
          return
        }
        if !found.lost.isEmpty { node.passLoss(of: found.lost, .ownerGone, base: found.base) }
        if found.hasRestoredAccounts { node.doubtRevocations() }
        open(taken, found.used, map)
      }
    }
  }

  /// What this node makes of copies of slots that are its own by the map.
  struct Settled {
    /// Slots that have rows, and were not handed over.
    var used: Set<UInt16>
    /// The used slots that may lack answered messages. Their channels go on at `base`.
    var lost: [UInt16] = []
    var base: UInt64 = 0
    var erased: Set<UInt16> = []
    /// One of the `lost` slots has accounts as this node's backup had them.
    var hasRestoredAccounts = false
  }

  /// Blocks on the disk.
  func settle(
    _ taken: [UInt16: Copy], _ map: RingMap, into set: inout WriteSet
  ) throws(Fault) -> Settled {
    let store = node.store!
    let inherited = taken.filter { !$0.value.isHandedOver(for: map.epoch(of: $0.key)) }.keys
    var found = Settled(
      used: try SlotRows.used(of: Array(inherited), in: store).intersection(inherited))
    for (slot, copy) in taken.sorted(by: { $0.key < $1.key }) {
      set.delete(.meta, key: CopyKeeper.key(slot))
      guard found.used.contains(slot) else { continue }
      if !copy.isElected(for: map.epoch(of: slot)) { found.lost.append(slot) }
      if copy.state == .partial {
        let kept = SlotRows.loss(slot)
        store.delete(SlotRows.copied(slot).filter { $0 != kept }, into: &set)
        found.erased.insert(slot)
      } else if copy.state == .ahead {
        try SlotRows.cutToHeads(slot, in: store, into: &set)
      }
    }
    if let begun = node.restoration.value?.begun {
      for slot in found.lost where !found.hasRestoredAccounts {
        guard let loss = try SlotLossRows(store: store).loss(of: slot), loss.wall >= begun,
          loss.why == SlotLossReason.restored.rawValue
        else { continue }
        for range in SlotRows.accounts(slot) where try !store.rows(in: range, limitBytes: 1).isEmpty
        {
          found.hasRestoredAccounts = true
        }
      }
    }
    if !found.lost.isEmpty { found.base = try node.putLoss(of: found.lost, .ownerGone, into: &set) }
    return found
  }

  private func open(_ taken: [UInt16: Copy], _ used: Set<UInt16>, _ map: RingMap) {
    guard let moves = cluster.moves else { return }
    let empty = taken.keys.filter { !used.contains($0) && !promoted.contains($0) }
    for slot in empty { moves.isChanging.remove(slot) }
    opening.subtract(empty)
    if !empty.isEmpty { moves.stampEpochs() }
    moves.gate.clear(empty)
    for slot in empty { moves.freed(slot) }
    if !used.allSatisfy({ isPlanned(taken[$0]!) }) {
      node.log.warn("slots go on from copies, as their owner is gone", ["slots": .of(used.count)])
    }
    for slot in taken.keys.sorted() where used.contains(slot) || promoted.contains(slot) {
      moves.serve(slot, epoch: map.epoch(of: slot)) { [self] in
        if promoted.remove(slot) != nil { moves.count { $0.came += 1 } }
        opening.remove(slot)
        moves.isChanging.remove(slot)
        moves.freed(slot)
      }
    }
  }
}
