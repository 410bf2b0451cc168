public import Base

/// The nodes that hold a slot: the owner orders it, followers hold copies of it.
public struct Placement: Hashable, Sendable {
  public var owner: NodeID
  /// Distinct, without the owner; the first is the most wanted.
  public var followers: [NodeID]
  public init(owner: NodeID, followers: [NodeID]) {
    self.owner = owner
    self.followers = followers
  }
}

/// A hand-over that the map asks for and that is not done.
public struct RingMove: Hashable, Sendable {
  /// The next owner of the slot, and the followers it will have then.
  public var target: Placement
  /// The revision that began it: tells it from earlier tries at the same move.
  public var attempt: UInt64
  public init(target: Placement, attempt: UInt64) {
    self.target = target
    self.attempt = attempt
  }
}

/// One slot as the map has it. `move` nil: stable.
public struct RingSlot: Hashable, Sendable {
  public var placement: Placement
  /// The ownership epoch. Rises each time the owner changes; stamped into records, and fences an old owner.
  public var epoch: UInt64
  public var move: RingMove?
  public init(placement: Placement, epoch: UInt64, move: RingMove? = nil) {
    self.placement = placement
    self.epoch = epoch
    self.move = move
  }
  public var owner: NodeID { placement.owner }
}

/// Which node owns which slot: a value, the same on every node that has the same revision.
///
/// Two numbers tell maps apart. `version` counts the applied layouts, and also rises when a failover is called off.
/// `revision` rises with every change, also when a hand-over ends: of two maps the larger revision is the newer.
///
/// Pools and bindings append private slots (`SlotSpace`). A slot that a map does not have yet has no owner in it, and epoch 0.
/// A map never loses a slot.
public struct RingMap: Hashable, Sendable {
  /// The map has `1 << slotBits` hash slots.
  public let slotBits: Int
  /// Copies wanted of each slot, its owner's counted. Fewer nodes: fewer copies.
  public internal(set) var replicas: Int
  public internal(set) var version: UInt64 = 0
  public internal(set) var revision: UInt64 = 0
  /// By id, ascending.
  public internal(set) var nodes: [RingNode] = []
  /// The tenants and pools whose slots are kept in a region.
  public internal(set) var regions = RingRegions()
  /// Every node last ran this version or a later one. It falls when an older node starts.
  public internal(set) var clusterVersion = ClusterVersion.unrecorded
  var owners: [NodeID]
  var epochs: [UInt64]
  var histories: [OwnerHistory]
  /// `replicas - 1` for each slot, `none` where there is none.
  var followers: [NodeID]
  var moves = SlotTable<RingMove>()

  /// A map in which nobody owns anything: version and revision 0. The bounds are the caller's to keep.
  public init(slotBits: Int = Limits.slotBits, replicas: Int = 3) {
    invariant(Limits.ringSlotBits.contains(slotBits), "a ring of 2^\(slotBits) slots")
    invariant((1...Limits.ringReplicas).contains(replicas), "\(replicas) replicas")
    self.slotBits = slotBits
    self.replicas = replicas
    owners = Array(repeating: .none, count: 1 << slotBits)
    epochs = Array(repeating: 0, count: 1 << slotBits)
    histories = Array(repeating: OwnerHistory(), count: 1 << slotBits)
    followers = Array(repeating: .none, count: (replicas - 1) << slotBits)
  }

  public var hashSlotCount: Int { 1 << slotBits }
  /// The hash slots and the private ones.
  public var slotCount: Int { owners.count }
  public var hasPrivateSlots: Bool { slotCount > hashSlotCount }
  /// The number that the next private slot gets.
  public var nextSlot: UInt16 { UInt16(clamping: slotCount) }
  /// The bound of `slotCount`.
  var slotCapacity: Int { max(hashSlotCount, min(2 * hashSlotCount, SlotSpace.slotCount)) }

  public func slot(of channel: ChannelID) -> UInt16 {
    SlotSpace.isPrivate(channel.slot) ? channel.slot : slot(ofHash: channel.high)
  }
  /// The slot of a tenant's accounts: the top bits of XXH64 of its org, or that slot's substitute.
  public func slot(of tenant: TenantID) -> UInt16 {
    regions.accountSlot(of: tenant, hashed: slot(ofHash: tenant.value))
  }
  /// The slot of a hash: its top bits.
  public func slot(ofHash hash: UInt64) -> UInt16 {
    UInt16(truncatingIfNeeded: hash >> UInt64(64 - slotBits))
  }

  /// The node that orders a slot now, also while the slot is handed over. `none` in a map that was never planned.
  public func owner(of slot: UInt16) -> NodeID { has(slot) ? owners[Int(slot)] : .none }
  public func epoch(of slot: UInt16) -> UInt64 { has(slot) ? epochs[Int(slot)] : 0 }
  public func move(of slot: UInt16) -> RingMove? { moves[slot] }
  public func placement(of slot: UInt16) -> Placement {
    Placement(owner: owner(of: slot), followers: followers(of: Int(slot)))
  }
  /// The slot's followers, without a copy of their list.
  public func followerSlice(of slot: UInt16) -> ArraySlice<NodeID> {
    guard has(slot) else { return [] }
    let wide = replicas - 1
    return followers[Int(slot) * wide..<Int(slot) * wide + wide].prefix { $0 != .none }
  }
  public subscript(slot: UInt16) -> RingSlot {
    RingSlot(
      placement: placement(of: slot), epoch: epoch(of: slot), move: moves[slot])
  }

  /// The slots on their way, ascending.
  public var movingSlots: [UInt16] { moves.keys.sorted() }

  public func node(_ id: NodeID) -> RingNode? { place(of: id).map { nodes[$0] } }
  public func node(named name: String) -> RingNode? { nodes.first { $0.name == name } }

  /// Slots owned, and copies held (the owned ones counted), of a node.
  public func load(of node: NodeID) -> (owned: Int, replicaCount: Int) {
    var owned = 0
    var replicaCount = 0
    for owner in owners where owner == node { owned += 1 }
    for follower in followers where follower == node { replicaCount += 1 }
    return (owned, owned + replicaCount)
  }

  /// A digest of the node's slots, with their epochs and followers. Two maps with the same digest ask the node for the same
  /// replication. It is never 0, and is compared between versions, so it never changes.
  public func placementDigest(of node: NodeID) -> UInt64 {
    var digest: UInt64 = 0
    for slot in 0..<UInt16(clamping: slotCount) where owner(of: slot) == node {
      digest = splitMix(digest &+ 1 &+ UInt64(slot))
      digest = splitMix(digest &+ epoch(of: slot))
      for follower in followerSlice(of: slot) { digest = splitMix(digest &+ follower.value) }
    }
    return digest | 1
  }

  /// The map after `slot` was handed to the target of its move: the new owner's epoch is one higher. Throws `noSuchMove` unless
  /// the map asks for exactly this try: the compare of the compare-and-swap.
  public func finishing(_ slot: UInt16, attempt: UInt64) throws(RingError) -> RingMap {
    try finishing([(slot, attempt)])
  }

  /// Removes exactly this try at a move, as one revision.
  private mutating func takeMove(of slot: UInt16, attempt: UInt64) throws(RingError) -> RingMove {
    guard Int(slot) < slotCount, moves[slot]?.attempt == attempt else { throw .noSuchMove }
    revision += 1
    return moves[slot].take()!
  }

  /// The map after several slots were handed over at once; one revision for each. Throws `noSuchMove`, without any change,
  /// unless the map asks for all of them.
  public func finishing(
    _ tries: [(slot: UInt16, attempt: UInt64)]
  ) throws(RingError) -> RingMap {
    var next = self
    for (slot, attempt) in tries {
      let move = try next.takeMove(of: slot, attempt: attempt)
      next.set(move.target, of: Int(slot))
      next.beginEpoch(of: Int(slot), cause: .handOver)
    }
    return next
  }

  /// The map after the source gave this try up and wants another: the target must begin anew.
  public func retrying(_ slot: UInt16, attempt: UInt64) throws(RingError) -> RingMap {
    var next = self
    var move = try next.takeMove(of: slot, attempt: attempt)
    move.attempt = next.revision
    next.moves[slot] = move
    return next
  }

  /// The map without the move of `slot`: its owner stays.
  public func cancelling(_ slot: UInt16, attempt: UInt64) throws(RingError) -> RingMap {
    var next = self
    _ = try next.takeMove(of: slot, attempt: attempt)
    return next
  }

  /// The map after these nodes took slots over from owners that will not come back.
  public func inherited(by newOwners: [UInt16: NodeID], cause: OwnerChange) -> RingMap {
    var next = self
    next.revision += 1
    for (slot, newOwner) in newOwners where place(of: newOwner) != nil && Int(slot) < slotCount {
      next.moves[slot] = nil
      next.set(
        Placement(owner: newOwner, followers: followers(of: Int(slot)).filter { $0 != newOwner }),
        of: Int(slot))
      next.beginEpoch(of: Int(slot), cause: cause)
    }
    return next
  }

  /// The same map with a revision above its own and `other`: for nodes that have another map with a larger one.
  public func raised(above other: UInt64) -> RingMap {
    var next = self
    next.revision = max(revision, other) + 1
    return next
  }

  // MARK: inside

  @inline(__always) func has(_ slot: UInt16) -> Bool { Int(slot) < owners.count }

  /// Appends slots without an owner until the map has `count`.
  mutating func grow(to count: Int) {
    invariant(count <= slotCapacity, "a map of \(count) slots")
    let added: Int = count - slotCount
    guard added > 0 else { return }
    owners += repeatElement(.none, count: added)
    epochs += repeatElement(0, count: added)
    histories += repeatElement(OwnerHistory(), count: added)
    followers += repeatElement(.none, count: added * (replicas - 1))
  }

  func place(of id: NodeID) -> Int? { RingMap.index(of: id, count: nodes.count) { nodes[$0].id } }

  /// Finds a node among `count` ascending ids. The steps do not branch: owners follow each other in no order that a processor
  /// could predict.
  @inline(__always) static func index(of id: NodeID, count: Int, _ idAt: (Int) -> NodeID) -> Int? {
    if count == 0 { return nil }
    var low = 0
    var left = count
    while left > 1 {
      let half = left / 2
      low &+= half & (idAt(low &+ half).value <= id.value ? -1 : 0)
      left &-= half
    }
    return idAt(low) == id ? low : nil
  }

  func followers(of slot: Int) -> [NodeID] { Array(followerSlice(of: UInt16(slot))) }

  mutating func set(_ placement: Placement, of slot: Int) {
    owners[slot] = placement.owner
    let wide = replicas - 1
    for i in 0..<wide {
      followers[slot * wide + i] =
        i < placement.followers.count ? placement.followers[i] : .none
    }
  }

  /// Room for `count` copies of each slot; followers that have no more room are dropped.
  mutating func widen(to count: Int) {
    if count == replicas { return }
    var wider: [NodeID] = []
    for slot in 0..<slotCount {
      let retained = followers(of: slot).prefix(count - 1)
      wider += retained
      wider += Array(repeating: .none, count: count - 1 - retained.count)
    }
    replicas = count
    followers = wider
    for (slot, move) in moves {
      moves[slot]?.target.followers = Array(move.target.followers.prefix(count - 1))
    }
  }
}
