package import ClusterMessages
package import ControlPlane
import DataPlane
import Engine
package import NodeCore
import Ownership
package import PeerRpc
import Replication
import SlotStore

/// Holds this node's slots and its replicas of others': it wires moves, replication, failover, and the recovery after a start.
package final class SlotHost: SlotHolder, @unchecked Sendable {
  package unowned let cluster: ClusterHost
  /// Each is set once, in `init`.
  package private(set) var moves: SlotMoves!
  package private(set) var leader: LeaderHost!
  package private(set) var follower: FollowerHost!
  package private(set) var opener: ReplicaOpener!
  package private(set) var election: ElectionHost!
  package private(set) var switchover: Switchover!
  package private(set) var recovery: RecoveryHost!
  private var setAside: SetAside?
  private var sweeper: ReplicaSweeper!
  /// The basis of the leader's last plan: the map's revision, and whether this node serves.
  private var planned: (revision: UInt64, serves: Bool) = (0, false)
  /// Seconds in a row in which the node has served, and has heard from the metadata.
  private var secondsInTouch = 0

  /// With fewer loops than this all replication is on loop 0: a hand-off then costs more than another thread gains.
  package static let loopsForSpreading = 4

  /// Before the node listens for others. `index`: of the leader's loop, if it gets its own.
  package init(cluster: ClusterHost, recovering row: RecoveryRow, index: Int) throws(Fault) {
    self.cluster = cluster
    cluster.slots = self
    moves = SlotMoves(host: self)
    follower = FollowerHost(host: self)
    opener = ReplicaOpener(host: self)
    sweeper = ReplicaSweeper(host: self)
    switchover = Switchover(host: self)
    setAside = SetAside(cluster: cluster, follower: follower)
    recovery = RecoveryHost(host: self, row)
    ReplicaReports.serve(on: self)
    var loop = cluster.node.loops[0]
    do {
      if cluster.node.shardCount >= Self.loopsForSpreading {
        loop = try EventLoop.start(index: index, name: "replication")
      }
    } catch {
      throw Fault(.unavailable, "\(error)")
    }
    let mayHold = cluster.settings.replicates && !row.disk.ranks.isEmpty
    leader = LeaderHost(cluster: cluster, loop: loop, mayHold: mayHold)
    cluster.node.quorum = leader
    election = ElectionHost(host: self)
    cluster.loop.post { [self] in election.tick() }
  }

  /// The node runs on a directory that the cluster knows, and belongs to the cluster.
  var isFit: Bool { cluster.status.mayServe && !cluster.isSealed }

  /// The node that changes the map for this one.
  var keeperNode: NodeID { cluster.roster.keeperNode }

  /// Whether a replica of the slot may be newer than this disk. Such a slot does not move, and none of its replicas is deleted.
  func isPinned(_ slot: UInt16) -> Bool { recovery.disk.ranks[slot] != nil }

  // MARK: maps

  package func prepare(for map: RingMap, into set: inout WriteSet) throws(Fault)
    -> @Sendable () -> Void
  {
    let before = cluster.map.value
    recovery.prepare(for: map, since: before)
    let orphans = follower.read { follower in
      SlotArrival.orphans(of: cluster.own, in: map, since: before) { follower.replicas[$0] != nil }
    }.filter { !recovery.engine.awaitsVerdict(on: $0, in: map) }
    let base = try NewBase(for: orphans, .ownerGone, by: map, on: cluster.node, into: &set)
    let demoted = demote(by: map, since: before, into: &set)
    return { [self] in
      base.announce(to: cluster.plane)
      follower.set(demoted)
    }
  }

  /// Turns the slots that other nodes have taken into replicas.
  private func demote(by map: RingMap, since before: RingMap, into set: inout WriteSet) -> [UInt16:
    Replica]
  {
    guard cluster.settings.replicates, map.node(cluster.own)?.state ?? .gone != .gone else {
      return [:]
    }
    let isTrusted = !cluster.status.dataDirectory.isNew && cluster.status.hold == nil
    var demoted: [UInt16: Replica] = [:]
    for slot in takenSlots(by: map, since: before) where moves.targets[slot] == nil {
      demoted[slot] = Replica(
        demotedFrom: before, by: map, slot: slot, isTrusted: isTrusted, disk: recovery.disk,
        run: cluster.incarnation)
      ReplicaRows.put(demoted[slot]!, of: slot, into: &set)
    }
    return demoted
  }

  /// The order matters. The leader must not read a slot that its last owner still writes; it must have its plan before rows are
  /// deleted by this map; and the loops must not serve a slot whose replica is not open yet.
  package func apply(_ map: RingMap, since before: RingMap) {
    follower.fence(map)
    updateReplicationTargets()
    opener.takeOver(map)
    moves.fenceSlots(takenSlots(by: map, since: before), by: map)
    let left = (0..<UInt16(clamping: map.slotCount)).filter {
      before.owner(of: $0) == cluster.own && map.owner(of: $0) != cluster.own
        && !moves.states.fenced.contains($0)
    }
    // After a hand-over no write waits in these slots.
    guard !left.isEmpty, leader.isAwaited.value else { return }
    leader.update { $0.abandon(left) }
    cluster.plane.eachShard { shard in
      for slot in left { shard.engine.abandonUnreleased(slot, at: shard.loop.now) }
      shard.runEffects()
    }
  }

  /// Returns the slots that this node loses without handing them over. A disk that was set back knows nothing of later
  /// hand-overs.
  private func takenSlots(by map: RingMap, since before: RingMap) -> [UInt16] {
    let own = cluster.own
    let left = recovery.disk.ranks.keys.filter {
      before.owner(of: $0) == own && map.owner(of: $0) != own && moves.sources[$0] == nil
    }
    return Set(map.slots(takenFrom: own, since: before)).union(left).sorted()
  }

  package func updateReplicationTargets() { updateReplicationTargets(again: false) }

  /// Gives the leader its plan. `again`: something other than the map has changed.
  func updateReplicationTargets(again: Bool) {
    cluster.loop.assertCurrent()
    let map = cluster.map.value
    let serves = cluster.settings.replicates && isFit && !cluster.status.isAside
    guard !cluster.isSealed, again || (map.revision, serves) != planned else { return }
    planned = (map.revision, serves)
    guard serves else { return leader.receive(ReplicaLeader.Plan()) }
    leader.receive(
      ReplicaLeader.Plan(map, own: cluster.own, waitsForQuorum: cluster.settings.waitsForQuorum) {
        slot in
        if isPinned(slot) { return .held }
        return moves.sources[slot].flatMap { $0.isResumed ? .sealed(on: $0.id.target) : nil }
      })
  }

  // MARK: the cluster's other news

  package func beginServing() {
    updateReplicationTargets()
    recovery.advance()
    moves.lookForSources()
  }

  package func everySecond(_ count: Int) {
    updateReplicationTargets()
    recovery.advance()
    setAside?.report()
    follower.dropAbandonedParcels()
    secondsInTouch =
      isFit && (cluster.status.hasJoined || cluster.hostsMetadata) ? secondsInTouch + 1 : 0
    if secondsInTouch == Limits.recoverySeconds { recovery.forgetOthers() }
    if count % Int(Limits.replicaSweepSeconds) == 0 { sweeper.sweep() }
  }

  package func updateCalls(_ change: @escaping @Sendable (ClusterCalls) -> Void) {
    leader.loop.post { [all = [leader.calls, leader.bulkCalls]] in all.forEach(change) }
  }

  package func abstain(for id: NodeID) {
    if !cluster.isSealed {
      follower.persist { [map = cluster.map.value] in $0.abstain(for: id, in: map) }
    }
  }

  /// A machine that lost power with a request taken resets no connection, and the call would wait for its deadline.
  package func receiveRestart(of id: NodeID) {
    updateCalls { $0.disconnect(id) }
    recovery.receiveRestart(of: id)
  }

  package func receiveReplacedDisk(in map: RingMap) throws(Fault) {
    try recovery.receiveReplacedDisk(in: map)
    follower.receiveReplacedDisk()
  }

  package func receiveWitness() { recovery.receiveWitness() }

  package var awaitsWitness: Bool { recovery.engine.awaitsWitness }

  package func describe(in load: inout ClusterLoad) {
    let facts = leader.facts.value
    load.copiesWanted = UInt64(facts.wanted)
    load.copiesWhole = UInt64(facts.inSync)
    load.copiesBehindBytes = UInt64(facts.waitingBytes)
  }

  package func lag(of id: NodeID) -> Int {
    guard let follower = leader.facts.value.followers[id] else { return 0 }
    return follower.wanted - (follower.isUnreachable ? 0 : follower.inSync)
  }

  package func isReplicated(_ slot: UInt16) -> Bool {
    !cluster.settings.replicates || cluster.map.value.followerSlice(of: slot).isEmpty
      || leader.facts.value.isReplicated[slot] == true
  }

  package func askIsCopied(
    _ slot: UInt16, through position: UInt64, _ done: @escaping @Sendable (Bool) -> Void
  ) {
    guard cluster.settings.replicates, !cluster.map.value.followerSlice(of: slot).isEmpty else {
      return done(true)
    }
    leader.update { done($0.isCopied(slot, through: position)) }
  }

  package func stop() {
    moves.stop()
    follower.refresh()
  }
}
