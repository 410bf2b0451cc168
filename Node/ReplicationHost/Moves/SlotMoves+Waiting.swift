import ControlPlane
import NodeCore
import Ownership
import SlotStore

// The order in which slots leave. A slot takes its time for messages between nodes and for syncs of
// disks, so many can leave at once; a slot with many bytes takes disk and wire as well, so few of
// those do. Slots in use go before empty ones, and not in one crowd with them: publishes wait for
// the slots that leave together. Each target has its places; and a target to which no slot went for
// a while, as it does not answer or cannot write, keeps no slot from going elsewhere.

/// Slots that the map has leave this node and that wait for a place.
struct SlotsWaiting {
  /// How much is in a slot.
  enum Size: CaseIterable { case empty, small, large }

  /// The number of slots of each size that have a place, or may have one.
  struct Places: Equatable {
    var empty = 0
    var small = 0
    var large = 0
    subscript(size: Size) -> Int {
      get {
        switch size {
        case .empty: empty
        case .small: small
        case .large: large
        }
      }
      set {
        switch size {
        case .empty: empty = newValue
        case .small: small = newValue
        case .large: large = newValue
        }
      }
    }
    static let most = Places(
      empty: Limits.moveEmptySlotsAtOnce, small: Limits.moveSmallSlotsAtOnce,
      large: Limits.moveSlotsAtOnce)
  }

  /// The size found in a slot of the map's moves: for that try.
  struct Look {
    var attempt: UInt64
    var size: Size
  }
  /// For each target, by size; the least number last.
  private var lists: [NodeID: [Size: [UInt16]]] = [:]
  var looks: [UInt16: Look] = [:]
  /// Slots that nobody has looked into yet.
  var unseen: [UInt16] = []
  var isLooking = false
  var pace = EmptySlotPace()
  private var usedPace = UsedSlotPace()
  /// The time at which a target was last known to be away, or only just back.
  private var downAt: [NodeID: Instant] = [:]
  /// Slots with a place that are not sources yet, and where they go.
  var beginning: [UInt16: NodeID] = [:]
  /// When something went to a target last, or began to when nothing was on its way there.
  private var progress: [NodeID: Instant] = [:]

  var count: Int {
    lists.values.reduce(unseen.count) { $0 + $1.values.reduce(0) { $0 + $1.count } }
  }
  var targets: [NodeID] { lists.keys.sorted() }

  func size(_ slot: UInt16) -> Size { looks[slot]?.size ?? .large }

  func nextEmpty(to target: NodeID) -> UInt16? { lists[target]?[.empty]?.last }

  mutating func removeAll() {
    lists = [:]
    unseen = []
  }

  mutating func add(_ slot: UInt16, to target: NodeID) {
    lists[target, default: [:]][size(slot), default: []].append(slot)
  }

  mutating func noteLayout(at now: Instant) {
    usedPace.noteLayout(at: now)
    // Other nodes hand over their slots in use first, too.
    pace.rest(at: now + UsedSlotPace.least)
  }

  mutating func receiveTick(lateBy delay: Interval, at now: Instant) {
    pace.receiveTick(lateBy: delay)
    usedPace.receiveTick(lateBy: delay, at: now)
  }

  /// Keeps empty slots from a target that is down: at its return they would all go together with the slots in use.
  mutating func noteDown(_ target: NodeID, at now: Instant) { downAt[target] = now }

  private func allows(_ size: Size, to target: NodeID, taken: [NodeID: Places], at now: Instant)
    -> Bool
  {
    guard size == .empty else { return usedPace.allowsOne(at: now) }
    // Slots in use are offered once more within the first of these periods, and have gone after the second.
    let timeout = Interval.milliseconds(2 * Limits.moveRetryMilliseconds)
    if let unreachable = downAt[target], now - unreachable < timeout { return false }
    return pace.allowsOne(at: now) && !isSmallUnderWay(taken, at: now)
  }

  /// The slot that leaves next for a target. `taken`: the places that others have now.
  mutating func next(to target: NodeID, taken: [NodeID: Places], at now: Instant) -> UInt16? {
    for size in [Size.small, .large, .empty] {
      let left = Places.most[size] - (taken[target]?[size] ?? 0)
      guard left > 0, allows(size, to: target, taken: taken, at: now),
        let slot = lists[target]?[size]?.popLast()
      else { continue }
      if progress[target] == nil { noteProgress(to: target, at: now) }
      if size == .empty { pace.noteBegun() }
      return slot
    }
    return nil
  }

  /// A slot is a target's now, or need not go there any more.
  mutating func noteProgress(to target: NodeID, at now: Instant) { progress[target] = now }

  /// Forgets the progress of all other targets: no slot is on its way to them.
  mutating func persistProgress(to targets: Set<NodeID>) {
    progress = progress.filter { targets.contains($0.key) }
  }

  /// Whether slots with little in them go, or are about to. Those of a target to which none went for a while do not count.
  private func isSmallUnderWay(_ taken: [NodeID: Places], at now: Instant) -> Bool {
    Set(taken.keys).union(lists.keys).contains { target in
      let isAny = taken[target]?.small ?? 0 > 0 || lists[target]?[.small]?.isEmpty == false
      guard isAny, let last = progress[target] else { return isAny }
      return now - last < .seconds(Limits.moveStuckSeconds)
    }
  }
}

extension SlotMoves {
  /// The move of the slot that the map asks for, unless it is under way or could overwrite a replica that is newer than a backup.
  private func wanted(_ slot: UInt16) -> SlotMoveID? {
    guard isIdle(slot), !host.isPinned(slot), let id = SlotMoveID(map, slot: slot),
      id.source == own
    else { return nil }
    return id
  }

  /// Finds anew, by a new map, which slots wait.
  func lookForSources() {
    waiting.removeAll()
    var looks: [UInt16: SlotsWaiting.Look] = [:]
    for slot in map.movingSlots.reversed() {
      let look = waiting.looks[slot]
      let isSeen = look != nil && look?.attempt == map.move(of: slot)?.attempt
      if isSeen { looks[slot] = look }
      guard let id = wanted(slot) else { continue }
      if isSeen { waiting.add(slot, to: id.target) } else { waiting.unseen.append(slot) }
    }
    waiting.looks = looks
    beginSources()
    lookIntoSlots()
  }

  /// Finds out how much is in the slots that wait, some at a time.
  private func lookIntoSlots() {
    guard !waiting.isLooking, !waiting.unseen.isEmpty, !isOver else { return }
    waiting.isLooking = true
    let some = waiting.unseen.suffix(Limits.moveLookSlots)
    let slots = some.map { (slot: $0, attempt: map.move(of: $0)?.attempt ?? 0) }
    node.store.read { [self] store in
      let found = slots.map { one in
        let bytes = (try? SlotRows.bytes(one.slot, in: store)) ?? .max
        let size: SlotsWaiting.Size =
          bytes == 0 ? .empty : bytes <= Limits.moveSmallBytes ? .small : .large
        return SlotsWaiting.Look(attempt: one.attempt, size: size)
      }
      self.loop.post {
        self.waiting.isLooking = false
        for (one, look) in zip(slots, found) where self.map.move(of: one.slot) != nil {
          self.waiting.looks[one.slot] = look
        }
        self.lookForSources()
      }
    }
  }

  /// Looks for the next move of a slot that has none under way any more: the map may have it leave
  /// again.
  func freed(_ slot: UInt16) {
    if let id = wanted(slot) {
      if waiting.looks[slot]?.attempt == id.attempt {
        waiting.add(slot, to: id.target)
      } else {
        waiting.unseen.append(slot)
        lookIntoSlots()
      }
    }
    // Slots end by the hundred in one turn.
    if isBeginning { return }
    isBeginning = true
    loop.post { [self] in
      isBeginning = false
      beginSources()
    }
  }

  /// Lets as many slots leave at once as are allowed.
  func beginSources() {
    if isOver || cluster.status.phase != .proved { return }
    waiting.persistProgress(
      to: Set(sources.values.map(\.id.target)).union(waiting.beginning.values))
    advanceLoans()
    // Slots that nobody has looked into may be in use: empty ones wait for them.
    if waiting.unseen.isEmpty {
      var taken = placesTaken()
      let followers = host.leader.facts.value.followers
      for target in waiting.targets {
        // Only promotions wait for a steady target; pages also go to a slow one.
        if followers[target]?.isUnreachable == true,
          waiting.nextEmpty(to: target).flatMap(wanted).map(canPromote) == true
        {
          waiting.noteDown(target, at: now)
        }
        while let slot = waiting.next(to: target, taken: taken, at: now) {
          guard let id = wanted(slot) else { continue }
          taken[id.target, default: SlotsWaiting.Places()][waiting.size(slot)] += 1
          waiting.beginning[slot] = id.target
          beginSource(id)
        }
      }
    }
    count { $0.refresh(sources: sources, coming: targets.count, waiting: waiting.count) }
    watch.report(sources, of: cluster, at: now)
    tick()
  }

  /// The few slots that are lent or reclaimed need no place, as a stop or a region's calls wait for them. They also ask at each
  /// tick whether their target's new replica is in sync.
  private func advanceLoans() {
    for slot in map.lendableSlots {
      if let id = wanted(slot), canPromote(id) || host.switchover.isStopping {
        waiting.beginning[slot] = id.target
        beginSource(id)
      } else if let leaving = sources[slot], leaving.isPromotion,
        leaving.machine.phase == .offering
      {
        promote(.offer(head: 0), leaving)
      }
    }
  }

  private func placesTaken() -> [NodeID: SlotsWaiting.Places] {
    var taken: [NodeID: SlotsWaiting.Places] = [:]
    var resting: [NodeID: Int] = [:]
    for (slot, target) in waiting.beginning {
      taken[target, default: SlotsWaiting.Places()][waiting.size(slot)] += 1
    }
    for (slot, leaving) in sources where leaving.isCopying {
      let target = leaving.id.target
      // A resting move needs nothing but time.
      if leaving.machine.isResting(at: now), resting[target, default: 0] < Limits.movePlacesGiven {
        resting[target, default: 0] += 1
      } else {
        taken[target, default: SlotsWaiting.Places()][waiting.size(slot)] += 1
      }
    }
    return taken
  }
}
