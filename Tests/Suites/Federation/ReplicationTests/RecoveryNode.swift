import Base

@testable import Replication
@testable import Ring

/// What happens to one node in a round. A node that is down comes back with any other fate.
enum RecoveryFate: CaseIterable {
  case intact, crashed, powerCut, down
  /// A copy of the volume from before the first round, of which no witness knows.
  case setBack
  /// A backup from the beginning of this round.
  case restored
  case empty
}

/// Wrong rules that the oracle must notice.
enum RecoveryPlant: CaseIterable {
  case powerCutTrusted, snapshotTrusted, followersAlwaysTrusted, restartClearsDoubt
  case crashDoubted, syncedDoubted
  case restartRaisesRank, ownerAlwaysWins
  case winnerSkipsBase, baseNotInMap
  case ownerWaitsForAll, failoverNeedsProof
}

/// A node of `RecoveryWorld`. It hosts the real engines for slot 0, and persists what `ReplicationHost` persists.
struct RecoveryNode {
  struct Disk {
    var map: RingMap
    var rows = ChannelRows()
    var replica: Replica?
    var record = DiskRecord()
    var highestBase: UInt64 = 0
    /// The last run, and the end of the log.
    var run: UInt64 = 1
    var position: UInt64 = 0
  }

  enum Status {
    case up, down
    /// The node runs on an empty directory that is not accepted yet.
    case doubted
  }

  let id: NodeID
  let plant: RecoveryPlant?
  private(set) var status = Status.up
  var disk: Disk
  /// What a power cut leaves.
  private(set) var synced: Disk
  var follower: ReplicaFollower
  var recovery: OwnerRecovery
  private(set) var losses: UInt64 = 0
  private var isAccepted = true

  init(_ id: NodeID, in map: RingMap, plant: RecoveryPlant?) {
    self.id = id
    self.plant = plant
    disk = Disk(map: map)
    synced = disk
    follower = ReplicaFollower(own: id, run: 1)
    recovery = OwnerRecovery(own: id, disk: disk.record)
  }

  var isHeld: Bool { disk.record.ranks[0] != nil }

  var view: ReplicaFollower.View {
    ReplicaFollower.View(
      map: disk.map, losses: losses,
      doubts: plant == .followersAlwaysTrusted ? [:] : disk.record.doubts)
  }

  /// Writes the engines' records.
  mutating func persist(isSynced: Bool = true) {
    disk.record = recovery.disk
    disk.replica = follower.replicas[0]
    disk.replica?.run = 0
    disk.replica?.claimedEpoch = 0
    if isSynced { synced = disk }
  }

  // MARK: faults

  /// `run`: the number of the run that begins, which a real node takes from its clock.
  mutating func suffer(
    _ fate: RecoveryFate, snapshot: Disk, backup: Disk, isSynced: Bool, run: UInt64
  ) {
    var evidence = ReplicaTrust.Evidence()
    evidence.hasSameFiles = true
    evidence.hasSameBoot = plant != .crashDoubted
    evidence.wasSynced = isSynced && plant != .syncedDoubted || plant == .powerCutTrusted
    switch fate {
    case .intact where status != .down: return
    case .intact, .crashed: break
    case .down:
      status = .down
      return
    case .powerCut:
      disk = synced
      evidence.hasSameBoot = false
    case .setBack:
      disk = snapshot
      evidence.hasSameFiles = plant == .snapshotTrusted
    case .restored:
      disk = backup
      evidence.isBackup = true
      losses += 1
      isAccepted = true
    case .empty:
      disk = Disk(map: RingMap(slotBits: disk.map.slotBits))
      isAccepted = false
    }
    start(ReplicaTrust(evidence), run: run)
  }

  private mutating func start(_ trust: ReplicaTrust, run: UInt64) {
    var record = plant == .restartClearsDoubt ? DiskRecord() : disk.record
    record.ranks = plant == .restartRaisesRank ? [:] : disk.record.ranks
    record.start(
      as: id, in: disk.map, trust: trust, replicas: { $0 == 0 ? disk.replica : nil },
      lastRun: (disk.run, disk.position))
    recovery = OwnerRecovery(own: id, disk: record)
    recovery.forget(1..<UInt16(disk.map.slotCount))
    follower = ReplicaFollower(own: id, run: run)
    follower.set(disk.replica, of: 0)
    follower.fence(disk.map)
    disk.run = run
    status = isAccepted ? .up : .doubted
    persist()
  }

  mutating func acceptDirectory() {
    losses += 1
    isAccepted = true
    status = .up
    recovery.receiveReplacedDisk(in: disk.map)
    persist()
  }

  // MARK: maps

  /// Demotes the slot or opens its replica, as the map says.
  mutating func receive(_ map: RingMap) {
    let before = exchange(&disk.map, with: map)
    recovery.prepare(for: map, since: before)
    follower.fence(map)
    if map.owner(of: 0) == id {
      open(since: before)
    } else if before.owner(of: 0) == id {
      let replica = Replica(
        demotedFrom: before, by: map, slot: 0, isTrusted: isAccepted, disk: disk.record,
        run: disk.run)
      follower.set(replica, of: 0)
    }
    persist()
  }

  private mutating func open(since before: RingMap) {
    let map = disk.map
    let mayRaise = !recovery.awaitsVerdict(on: 0, in: map) && plant != .winnerSkipsBase
    if let replica = disk.replica {
      if replica.state == .partial { disk.rows.entries = [] }
      if mayRaise, SlotArrival.needsBase(replica, of: 0, hasRows: true, in: map) {
        raiseBase(isRecorded: SlotArrival.hasWon(replica, 0, in: map))
      }
      follower.set(nil, of: 0)
    } else if mayRaise, before.owner(of: 0) != id {
      let orphans = SlotArrival.orphans(of: id, in: map, since: before) { _ in false }
      if !orphans.isEmpty { raiseBase(isRecorded: false) }
    }
    recovery.forget(recovery.inherited(in: map))
  }

  mutating func raiseBase(isRecorded: Bool) {
    let present = isRecorded ? disk.rows.base : nil
    disk.rows.base = SlotArrival.base(for: [0], in: disk.map, highest: disk.highestBase) { _ in
      present
    }
    disk.highestBase = max(disk.highestBase, disk.rows.base)
    disk.position += 1
  }

  // MARK: equal states

  /// Adds all that the node's future depends on. A follower's run and position are left out: they rank only its own later writes.
  func hash(into hasher: inout Hasher) {
    hasher.combine(status)
    hasher.combine(isAccepted)
    hasher.combine(losses > 0 && disk.replica?.standing.losses != losses)
    for one in [disk, synced] {
      hasher.combine(one.map.revision)
      hasher.combine(one.rows)
      hasher.combine(one.highestBase)
      hasher.combine(one.map.owner(of: 0) == id ? [one.run, one.position] : [])
      hasher.combine(one.replica?.rank)
      hasher.combine(one.replica?.state)
      hasher.combine(one.replica?.standing.layout)
      hasher.combine(one.replica?.standing.promisedEpoch)
      hasher.combine(one.record.ranks)
      hasher.combine(one.record.doubts)
      hasher.combine(one.record.promised)
    }
  }
}
