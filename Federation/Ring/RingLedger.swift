public import Base

/// The layouts that operators work on: the current map, the staged change, and earlier layouts. A value: the host of the
/// metadata keeps `current` and `staged` as two rows and each of `history` as one, and writes them by compare-and-swap.
public struct RingLedger: Hashable, Sendable {
  public private(set) var current: RingMap
  /// The nodes as they are to be. nil: nothing staged.
  public private(set) var staged: [RingNode]?
  public private(set) var stagedReplicas: Int?
  /// Earlier layouts as they were when the next was applied, oldest first, at most `Limits.ringHistory`.
  public private(set) var history: [RingMap]
  /// The version that a staged revert goes back to.
  public private(set) var reverting: UInt64?
  /// The lowest version that any node last ran, which the map's cluster version follows. Not stored: the host derives it.
  public var lowestVersion = ClusterVersion.unrecorded
  /// False: an operator holds back the map's first private slots, and its first substitutes. Not stored: the host sets it.
  public var allowsPrivateSlots: Bool = true
  /// The version whose features a layout may use.
  var layoutVersion: ClusterVersion {
    allowsPrivateSlots || current.hasPrivateSlots ? lowestVersion : min(lowestVersion, .lanes)
  }
  private var allowsLanes: Bool { lowestVersion >= .lanes }
  /// Set from `postponeFirstPools` until the change is applied or discarded. Not stored.
  private var arePoolsPostponed = false
  private var planVersion: ClusterVersion {
    guard arePoolsPostponed else { return layoutVersion }
    return current.regions.pools.isEmpty ? .unrecorded : min(layoutVersion, .lanes)
  }

  public init(
    current: RingMap = RingMap(), staged: [RingNode]? = nil, stagedReplicas: Int? = nil,
    history: [RingMap] = [], reverting: UInt64? = nil
  ) {
    self.current = current
    self.staged = staged
    self.stagedReplicas = stagedReplicas
    self.history = Array(history.suffix(Limits.ringHistory))
    self.reverting = reverting
  }

  /// The nodes that a change starts from: the staged ones, else the current ones.
  public var wanted: [RingNode] { staged ?? current.nodes }

  /// Adds a node, or changes the one with its id.
  public mutating func stage(_ node: RingNode) throws(RingError) {
    var nodes = wanted
    if let i = nodes.firstIndex(where: { $0.id == node.id }) {
      nodes[i] = node
    } else {
      nodes.append(node)
    }
    try stage(nodes)
  }

  /// Replaces all nodes.
  public mutating func stage(_ nodes: [RingNode], replicas: Int? = nil) throws(RingError) {
    let sorted = nodes.sorted { $0.id < $1.id }
    try RingMap.check(sorted, replicas: replicas ?? stagedReplicas ?? current.replicas)
    staged = sorted
    if let replicas { stagedReplicas = replicas }
  }

  /// The plan that `apply` would carry out now. With nothing staged: an evening-out of the current nodes, mostly empty.
  public func plan() throws(RingError) -> RingPlan {
    let like = reverting.flatMap { version in history.last { $0.version == version } }
    return try current.plan(
      nodes: wanted, replicas: stagedReplicas, like: like, version: planVersion)
  }

  /// Whether `apply` has work with nothing staged: the layout was made by a version that ignored regions.
  public var needsRegionPlan: Bool { current.needsRegionPlan(at: planVersion) }

  /// Keeps the next plan from creating a cluster's first private pools. That plan also spreads replicas over the regions, which
  /// must not be the side effect of a drain, a repair or a binding.
  public mutating func postponeFirstPools() {
    arePoolsPostponed = current.regions.slotsOnlyOfPools.isEmpty
  }

  /// Whether pools of version 0.3.0 keep other names in one region, and every node is able to do without them.
  public var canRetireSharedPools: Bool {
    let isShared: Bool = current.nodes.pooledRegions.contains {
      current.regions.currentPool(in: $0)?.isShared == true
    }
    return isShared && layoutVersion >= .privateSlots
  }

  /// Applies a plan of the present nodes, which gives the regions private pools. An operator's staged change stays staged.
  public mutating func retireSharedPools() throws(RingError) {
    guard canRetireSharedPools else { return }
    var unstaged: RingLedger = self
    unstaged.discard()
    try unstaged.apply(version: current.version)
    receive(unstaged.current)
  }

  /// Whether `updateClusterVersion` would change the map.
  public var hasOutdatedClusterVersion: Bool {
    current.version > 0
      && (current.clusterVersion != dueVersion || updatedRegions != current.regions)
  }

  /// Sets the map's cluster version by `lowestVersion`, and opens or closes the existing pools with it. Moves no slot.
  public mutating func updateClusterVersion() {
    guard hasOutdatedClusterVersion else { return }
    current.revision += 1
    current.clusterVersion = dueVersion
    current.regions = updatedRegions
  }

  /// Completes a change that began with the map `before`. The cluster version falls at once, but rises only if the change has
  /// made a new map anyway: a host that starts on old metadata must not use up a revision that other nodes already have.
  public mutating func followVersions(since before: RingMap) {
    if current.revision > before.revision || dueVersion <= current.clusterVersion {
      updateClusterVersion()
    }
  }

  /// An older keeper would drop the version with each of its changes, and the newer keepers would write it again.
  private var dueVersion: ClusterVersion {
    lowestVersion >= .firstRecorded ? lowestVersion : .unrecorded
  }

  private var updatedRegions: RingRegions {
    current.regions.opening(only: allowsLanes ? current.nodes.pooledRegions : [])
  }

  /// Makes the plan the map. `version` is that of the current map: when another apply came first it is another, and
  /// this one is refused with `conflict`. `allowingLoss`: also when slots begin empty since their owner is gone.
  @discardableResult
  public mutating func apply(version: UInt64, allowingLoss: Bool = false) throws(RingError)
    -> RingPlan
  {
    guard version == current.version else { throw .conflict(current: current.version) }
    if staged == nil, !needsRegionPlan { throw .nothingStaged }
    let plan = try plan()
    for case .leavesRegion(let region, _) in plan.notes { throw .wouldLeave(region: region) }
    if !plan.abandoned.isEmpty, !allowingLoss {
      let slots = plan.abandoned.map(\.slot)
      if current.regions.slotsOnlyOfPools.isSuperset(of: slots) {
        throw .wouldLosePool(slots: slots)
      }
      throw .wouldLose(slots: slots.count)
    }
    guard let next = plan.applied(to: current) else {
      invariantFailure("a plan of this map is refused by it")
    }
    if current.version > 0 { history = Array((history + [current]).suffix(Limits.ringHistory)) }
    current = next
    current.clusterVersion = dueVersion
    discard()
    return plan
  }

  /// Gives slots to nodes that have copies of them, as their owner will not come back. The staged change says that it is gone.
  public mutating func inherit(_ newOwners: [UInt16: NodeID], cause: OwnerChange) {
    if !newOwners.isEmpty { current = current.inherited(by: newOwners, cause: cause) }
  }

  /// Drops the staged change.
  public mutating func discard() {
    staged = nil
    stagedReplicas = nil
    reverting = nil
    arePoolsPostponed = false
  }

  /// Stages the nodes and placements of an earlier version, to be planned and applied like any change. Nodes that are
  /// gone stay gone.
  public mutating func stageRevert(to version: UInt64) throws(RingError) {
    guard let old = history.last(where: { $0.version == version }) else { throw .unknownVersion }
    let gone = Set(current.nodes.filter { $0.state == .gone }.map(\.id))
    var nodes = old.nodes.filter { !gone.contains($0.id) }
    // Nodes that joined since keep their slots until these are handed back.
    for node in current.nodes where !nodes.contains(where: { $0.id == node.id }) {
      var leaving = node
      if leaving.state != .gone { leaving.state = .draining }
      nodes.append(leaving)
    }
    try stage(nodes, replicas: old.replicas)
    reverting = version
  }

  /// Takes a map that another wrote: a hand-over that ended, or a layout applied elsewhere. False when it is not newer.
  @discardableResult
  public mutating func receive(_ map: RingMap) -> Bool {
    guard map.revision > current.revision, map.slotBits == current.slotBits else { return false }
    if map.version > current.version, current.version > 0 {
      history = Array((history + [current]).suffix(Limits.ringHistory))
    }
    current = map
    return true
  }
}
