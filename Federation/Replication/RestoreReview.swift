public import Base
public import Ring

/// Decides what becomes of the slots that a node owns from a backup. Each is compared with the other nodes' replicas before it
/// is replicated or moved:
///
/// - no replica is newer: the review ends;
/// - one is newer and may take over, and the slot has acknowledged nothing since the restore: the slot goes to that replica;
/// - else the slot is served from the backup, the replicas stay as they are, and an operator decides.
///
/// A slot whose owner has not heard a follower after a crash (`OwnerRecovery`) is reviewed in the same way.
///
/// The host persists `takeChanges()`, calls `receiveWritten()`, and acts on `persisted`.
public struct RestoreReview: Sendable {
  public enum Stage: Hashable, Sendable {
    /// Answers are missing, or the node does not own the slot. The slot acknowledges nothing.
    case comparing
    /// The slot acknowledges nothing until `receiveDigest` shows whether it has changed since the restore.
    case verifying
    /// The slot acknowledges nothing, and the map is to give it to this node.
    case yielding(to: NodeID)
    /// The replica that the slot was yielding to is gone, so the slot needs its new base here. It acknowledges nothing.
    case rebasing
    /// These followers have not answered in time. The slot is served, and replicated to the others.
    case awaiting(Set<NodeID>)
    /// Newer replicas wait for an operator. The slot is served without replication; `awaited` nodes are not even claimed.
    case undecided(newer: Set<NodeID>, awaited: Set<NodeID>)

    /// After a crash an undecided slot keeps the quorum of its other followers, if it has any.
    public func restriction(followers: some Sequence<NodeID>, isAfterCrash: Bool)
      -> ReplicaLeader.Plan.Restriction
    {
      switch self {
      case .comparing, .verifying, .yielding, .rebasing: .held
      case .awaiting(let nodes): .preserving(nodes)
      case .undecided(let newer, let awaited):
        isAfterCrash && !newer.union(awaited).isSuperset(of: followers)
          ? .preserving(newer.union(awaited)) : .undecided(awaited: awaited)
      }
    }

    public var needsDecision: Bool { if case .undecided = self { true } else { false } }

    public var isHeld: Bool { restriction(followers: [], isAfterCrash: false) == .held }
  }

  public let own: NodeID
  public private(set) var slots: [UInt16: RestoredSlot]
  /// One entry for each of `slots`.
  public private(set) var stages: [UInt16: Stage]
  /// The stages whose state is on disk, and a hold for each slot that is adopted but not yet written.
  public private(set) var persisted: [UInt16: Stage]
  /// The stages at the last `takeChanges()`.
  private var writing: [UInt16: Stage] = [:]
  /// The slots that this node owns by the last map, among `slots`.
  public private(set) var owned: Set<UInt16> = []
  /// False without replication, where nothing can keep a slot from acknowledging.
  private let canHold: Bool
  /// The slots that may have acknowledged a write since the restore.
  private var served: Set<UInt16>
  /// The served slots whose rows differ from the backup's.
  private var diverged: Set<UInt16> = []
  /// The time until which a slot waits for all answers; it runs from the first word of another node.
  private var deadlines: [UInt16: Instant] = [:]
  /// The nodes with newer replicas that have answered since they, and this node, last started.
  private var current: Set<NodeID> = []
  private var changed: Set<UInt16> = []

  /// `isFirstStart`: no earlier run has served from this backup.
  public init(own: NodeID, slots: [UInt16: RestoredSlot], isFirstStart: Bool, canHold: Bool) {
    self.own = own
    self.slots = slots
    self.canHold = canHold
    served = isFirstStart && canHold ? [] : Set(slots.keys)
    stages = slots.mapValues { _ in .comparing }
    persisted = stages
  }

  // MARK: inputs

  /// Decides by the map and the time. The host calls this after every other input.
  public mutating func advance(by map: RingMap, at now: Instant) {
    let others = Set(map.nodes.filter { $0.id != own && $0.state != .gone }.map(\.id))
    owned = []
    for (slot, before) in slots {
      guard Int(slot) < map.slotCount, map.owner(of: slot) == own else {
        // A slot that comes back is reviewed from the beginning.
        set(RestoredSlot(backup: before.backup, isAfterCrash: before.isAfterCrash), of: slot)
        stages[slot] = .comparing
        deadlines[slot] = nil
        continue
      }
      let isPatient = !served.contains(slot) && now < deadlines[slot] ?? .distantFuture
      var next = before
      next.newer = next.newer.filter { others.contains($0.key) }
      // Other nodes have a replica only for a moment after a move, so only followers are awaited for good.
      let followers = Set(map.followerSlice(of: slot))
      next.awaited = next.awaited.union(followers).intersection(others).subtracting(next.cleared)
        .subtracting(next.newer.keys)
      let isHeardOut = others.allSatisfy { next.cleared.contains($0) || next.newer[$0] != nil }
      let isOver = next.newer.isEmpty && next.awaited.isEmpty && (isHeardOut || !isPatient)
      if !next.isYielding, isOver || map.replicas == 1 {
        forget([slot])
        continue
      }
      owned.insert(slot)
      stages[slot] = isPatient && !isHeardOut && !next.isYielding ? .comparing : stage(&next, slot)
      if stages[slot]?.isHeld == false { served.insert(slot) }
      set(next, of: slot)
    }
  }

  private func stage(_ state: inout RestoredSlot, _ slot: UInt16) -> Stage {
    guard let newest = state.newest else {
      return state.isYielding ? .rebasing : .awaiting(state.awaited)
    }
    let mayYield = canHold && state.awaited.isEmpty && state.newer[newest]!.takesOver
    if mayYield, !served.contains(slot) { state.isYielding = true }
    if state.isYielding { return .yielding(to: newest) }
    if mayYield, !diverged.contains(slot) { return .verifying }
    return .undecided(newer: Set(state.newer.keys), awaited: state.awaited)
  }

  /// Returns the slots to ask a node about, ascending.
  public func questions(for node: NodeID) -> [UInt16] {
    owned.filter { slot in
      guard let state = slots[slot], !state.cleared.contains(node) else { return false }
      return state.newer[node] == nil || !current.contains(node)
    }.sorted()
  }

  /// Takes a node's answer on `asked`; it has no usable replica of the slots that `replicas` lacks. `isComplete`: the node has
  /// answered all its `questions`.
  public mutating func receiveAnswer(
    from node: NodeID, on asked: [UInt16], _ replicas: [UInt16: ReviewedReplica], isComplete: Bool
  ) {
    for slot in asked where owned.contains(slot) {
      guard var state = slots[slot], !state.cleared.contains(node) else { continue }
      state.awaited.remove(node)
      // After a crash the new base comes with the yield, so it stands even if the rows are equal: an unheard node may have more.
      let stays = state.isAfterCrash && state.isYielding && state.newer[node] != nil
      state.newer[node] = replicas[slot].flatMap {
        stays || $0.version.isNewer(than: state.backup) ? $0 : nil
      }
      if state.newer[node] == nil { state.cleared.insert(node) }
      set(state, of: slot)
    }
    if isComplete { current.insert(node) }
  }

  /// Starts the wait for the other nodes: one of them has answered, or has refused to.
  public mutating func receiveWord(at now: Instant) {
    for slot in owned where deadlines[slot] == nil {
      deadlines[slot] = now + .seconds(Limits.restoreCompareSeconds)
    }
  }

  /// Has a node asked again about its newer replicas: it may run on another disk.
  public mutating func receiveRestart(of node: NodeID) { current.remove(node) }

  /// Takes the digest of a slot, read after `verifying` has stopped its acknowledgements.
  public mutating func receiveDigest(_ digest: UInt64?, of slot: UInt16) {
    guard stages[slot] == .verifying else { return }
    if digest != nil, digest == slots[slot]!.backup.digest {
      setYielding(true, slot)
    } else {
      diverged.insert(slot)
    }
  }

  /// Takes note that a `rebasing` slot has its new base.
  public mutating func receiveBase(of slot: UInt16) {
    if slots[slot]?.newer.isEmpty == true { setYielding(false, slot) }
  }

  /// Begins the review of a slot that goes on after a crash without having heard all followers. A slot that is under review
  /// already keeps its older version.
  public mutating func adopt(_ slot: UInt16, _ next: RestoredSlot) {
    var state = next
    if let before = slots[slot], owned.contains(slot) {
      state = before
      state.newer.merge(next.newer) { $1 }
      state.cleared.subtract(next.awaited.union(next.newer.keys))
      state.isYielding = state.isYielding || next.isYielding
    }
    served.insert(slot)
    stages[slot] = stages[slot] ?? .comparing
    persisted[slot] = persisted[slot] ?? .comparing
    set(state, of: slot)
  }

  /// Ends the review of slots.
  public mutating func forget(_ some: some Sequence<UInt16>) {
    for slot in some where slots.removeValue(forKey: slot) != nil {
      stages[slot] = nil
      deadlines[slot] = nil
      owned.remove(slot)
      changed.insert(slot)
    }
  }

  /// Ends the review of slots at once: the write that has replaced their rows has deleted their state too.
  public mutating func receiveReplaced(_ some: [UInt16]) {
    forget(some)
    for slot in some {
      persisted[slot] = nil
      writing[slot] = nil
    }
  }

  // MARK: an operator's decision

  /// The slots that wait for a decision, ascending.
  public var undecided: [UInt16] {
    owned.filter { slots[$0]?.newer.isEmpty == false && slots[$0]?.isYielding == false }.sorted()
  }

  /// Lets replication overwrite the newer replicas that are known. A node that has not answered yet may raise the question again.
  public mutating func keepBackup() {
    for slot in undecided {
      var state = slots[slot]!
      state.cleared.formUnion(state.newer.keys)
      state.newer = [:]
      set(state, of: slot)
    }
  }

  /// The nodes that have not answered on an undecided slot, and may have its newest replica.
  public var unheard: Set<NodeID> { Set(undecided.flatMap { slots[$0]!.awaited }) }

  /// Gives the undecided slots to their newest replicas. Requires that no node is `unheard`.
  public mutating func keepReplicas() {
    invariant(unheard.isEmpty, "the newest replicas are not known without \(unheard)")
    for slot in undecided { setYielding(true, slot) }
  }

  // MARK: outputs

  /// Whether the slot's yield may bring back a key that its owner takes for revoked. A single newer replica may lack
  /// acknowledged revocations, and a served backup has answered `not_found` for keys that only the replicas have.
  public func mayRevive(_ slot: UInt16) -> Bool {
    slots[slot]?.newer.count == 1 || served.contains(slot)
  }

  /// Returns the slots whose persisted value has changed since the last call; those that `slots` lacks are to be deleted.
  public mutating func takeChanges() -> Set<UInt16> {
    writing = stages
    return exchange(&changed, with: [])
  }

  /// Takes note that the last changes are on disk. A slot that was adopted meanwhile stays held.
  public mutating func receiveWritten() {
    persisted = writing.merging(persisted.filter { slots[$0.key] != nil }) { written, _ in written }
  }

  /// Takes changes back that the host could not persist.
  public mutating func receiveUnwritten(_ some: Set<UInt16>) { changed.formUnion(some) }

  private mutating func setYielding(_ value: Bool, _ slot: UInt16) {
    if exchange(&slots[slot]!.isYielding, with: value) != value { changed.insert(slot) }
  }

  private mutating func set(_ state: RestoredSlot, of slot: UInt16) {
    invariant(state.cleared.isDisjoint(with: state.newer.keys), "slot \(slot): \(state)")
    if slots.updateValue(state, forKey: slot) != state { changed.insert(slot) }
  }
}

extension RingLedger {
  /// Gives slots of a restored owner to nodes with newer replicas, as far as the slots still have these epochs. The old owner
  /// follows each slot, and a move leads the slot back to its planned place. The epochs rise by two, as in `inherited(by:)`.
  public mutating func yield(
    _ slots: [(slot: UInt16, epoch: UInt64, heir: NodeID)], of owner: NodeID
  ) {
    var successors: [UInt16: NodeID] = [:]
    for (slot, epoch, heir) in slots {
      guard Int(slot) < current.slotCount, current.owner(of: slot) == owner, heir != owner,
        current.epoch(of: slot) == epoch, current.node(heir)?.state ?? .gone != .gone
      else { continue }
      successors[slot] = heir
    }
    transfer(successors, cause: .uncleanElection(base: 0))
  }
}
