import ControlPlane
import DataPlane
import Engine
package import NodeCore
import Ownership
import Replication
import SlotStore

/// Serves slots from their replicas when the map gives them to this node. `SlotArrival` says which need a new base.
package final class ReplicaOpener: @unchecked Sendable {
  /// The result of turning replicas into slots of this node.
  struct Adoption {
    /// Slots that have rows, and were not handed over.
    var used: Set<UInt16>
    var base: NewBase
    var erased: Set<UInt16>
  }

  private unowned let host: SlotHost
  private let node: NodeContext
  private let loop: EventLoop
  /// Counts the slots that this node has taken by failover. From any thread.
  package let failedOver = Guarded(0)

  init(host: SlotHost) {
    self.host = host
    node = host.cluster.node
    loop = host.cluster.loop
  }

  /// Reads the replicas of an earlier run, before the node serves. A replica whose slot became this node's while that run ended
  /// is the slot.
  /// - Returns: the slots whose accounts are not this node's.
  package func recall(_ map: RingMap) throws(Fault) -> Set<UInt16> {
    let all = try ReplicaRows.all(in: node.store)
    if let slot = all.keys.first(where: { Int($0) >= map.slotCount }) {
      throw ReplicaRows.unreadable(slot)
    }
    let taken = all.filter { map.version > 0 && map.owner(of: $0.key) == host.cluster.own }
    let followed = all.filter { taken[$0.key] == nil }
    host.follower.set(followed)
    if taken.isEmpty { return Set(followed.keys) }
    var set = WriteSet()
    let found = try adopt(taken, map, by: host.recovery.engine, into: &set)
    try node.store.write(set, synced: true, finishesWork: true)
    found.base.announce(to: host.cluster.plane)
    return Set(followed.keys).union(found.erased)
  }

  /// Begins to open the replicas that the map gives to this node, before the loops hear of it: their slots are nobody's until
  /// they are open.
  func takeOver(_ map: RingMap) {
    loop.assertCurrent()
    guard map.version > 0 else { return }
    let moves = host.moves!
    let own = host.cluster.own
    let slots = host.follower.read(\.replicas.keys).filter {
      map.owner(of: $0) == own && moves.targets[$0] == nil && moves.states.isIdle($0)
    }.sorted()
    var taken: [UInt16: Replica] = [:]
    var meanwhile: [NodeID: [UInt16]] = [:]
    for slot in slots {
      var unused = WriteSet()
      let replica = host.follower.giveUp(slot, into: &unused)!
      let epoch = map.epoch(of: slot)
      let isHandOver = replica.isHandedOver(for: epoch)
      taken[slot] = replica
      moves.states.begin(.opening(isHandOver: isHandOver), slot)
      meanwhile[isHandOver ? replica.owner : .none, default: []].append(slot)
      if replica.isElected(slot, in: map), !host.election.isPlanned(replica.owner) {
        failedOver.change { $0 += 1 }
      }
    }
    for (owner, some) in meanwhile { moves.gate.set(owner, of: some) }
    let owners = Set(taken.values.map(\.owner))
    let left = CountDown(owners.count) { [self, taken] in
      loop.post { [self] in prepare(taken, map) }
    }
    for owner in owners { host.follower.whenIdle(with: owner) { left.step() } }
  }

  private func prepare(_ taken: [UInt16: Replica], _ map: RingMap) {
    node.store.read { [self, recovery = host.recovery.engine] store in
      do throws(Fault) {
        var set = WriteSet()
        let found = try adopt(taken, map, by: recovery, into: &set)
        try store.write(set, synced: !found.base.slots.isEmpty, finishesWork: true)
        loop.post { [self] in open(taken, found, map) }
      } catch {
        node.log.error("cannot open replicas yet", ["why": .of(error)])
        loop.post { [self] in loop.schedule(after: .seconds(1)) { [self] in prepare(taken, map) } }
      }
    }
  }

  /// Makes each replica what it was at one moment, or nothing, and deletes its record. Blocks on the disk.
  func adopt(
    _ taken: [UInt16: Replica], _ map: RingMap, by recovery: OwnerRecovery, into set: inout WriteSet
  ) throws(Fault)
    -> Adoption
  {
    let store = node.store!
    let inherited = taken.filter { !$0.value.isHandedOver(for: map.epoch(of: $0.key)) }.keys
    let used = try SlotRows.used(of: Array(inherited), in: store).intersection(inherited)
    var lost: [UInt16] = []
    var erased: Set<UInt16> = []
    for (slot, replica) in taken.sorted(by: { $0.key < $1.key }) {
      set.delete(.meta, key: ReplicaRows.key(slot))
      if !recovery.awaitsVerdict(on: slot, in: map),
        SlotArrival.needsBase(replica, of: slot, hasRows: used.contains(slot), in: map)
      {
        lost.append(slot)
      }
      guard used.contains(slot) else { continue }
      if replica.state == .partial {
        let lossKey = SlotRows.loss(slot)
        store.delete(SlotRows.copied(slot).filter { $0 != lossKey }, into: &set)
        erased.insert(slot)
      } else if replica.state == .ahead {
        try SlotRows.cutToHeads(slot, in: store, into: &set)
      }
    }
    let hasWon = lost.allSatisfy { SlotArrival.hasWon(taken[$0]!, $0, in: map) }
    let base = try NewBase(for: lost, .ownerGone, by: map, isRecorded: hasWon, on: node, into: &set)
    return Adoption(used: used, base: base, erased: erased)
  }

  private func open(_ taken: [UInt16: Replica], _ found: Adoption, _ map: RingMap) {
    let moves = host.moves!
    found.base.announce(to: host.cluster.plane)
    let empty = Set(
      taken.keys.filter {
        !found.used.contains($0) && moves.states[$0] == .opening(isHandOver: false)
      })
    for slot in empty { moves.states.end(slot) }
    if !empty.isEmpty { moves.stampEpochs() }
    moves.gate.clear(Array(empty))
    for slot in empty { moves.freed(slot) }
    if !found.used.allSatisfy({ host.election.isPlanned(taken[$0]!.owner) }) {
      node.log.warn(
        "slots go on from replicas, as their owner is gone", ["slots": .of(found.used.count)])
    }
    for slot in taken.keys.sorted() where !empty.contains(slot) {
      moves.serve(slot, epoch: map.epoch(of: slot)) {
        if moves.states.end(slot) == .opening(isHandOver: true) { moves.count { $0.came += 1 } }
        moves.freed(slot)
      }
    }
  }
}
