import AdminMessages
import Base
import Checks
import Codec
import Digest
import Engine
import Grpc
import Ownership
import Replication
import Ring
import Store
import TestKit
import machine

@testable import ControlPlane
@testable import NodeCore
@testable import Operations
@testable import Relay
@testable import ReplicationHost

/// Episodes in which nodes are restored from backups. A restore may drop only messages that no node's disk has any more, and an
/// operator's decision only those of the side that it gives up.
final class Restores {
  private enum Moves {
    case atBackups, atRestore
    /// They begin right before the first backup, and end before the next.
    case aroundFirstBackup
    /// Another node's drain is taken back before the restored node starts. The owner's last writes have reached nobody.
    case cancelled
  }

  private unowned let world: World
  private let episodes: Episodes
  /// The last sequence of each channel that some backup, or a node that is not restored, has.
  private var floors: [String: UInt64] = [:]
  /// When the episode's first backup began.
  private var backedUpAt: Instant?
  /// The highest revision of the map in any backup.
  private var newestRevision: UInt64 = 0

  init(_ episodes: Episodes, in world: World) {
    self.episodes = episodes
    self.world = world
  }

  func runOne() {
    world.awaitCalm()
    world.outcome.restores += 1
    if !world.isPair, world.random.oneIn(6) { return loseSuccessor() }
    if !world.isPair, world.random.oneIn(2) { return restoreBesideAbsentFollower() }
    var victims = [world.owner(of: world.random.pick(world.channels).slot)]
    if !world.isPair, world.random.oneIn(4) { return restore(victims, moves: .cancelled) }
    let count = world.random.pick([1, 2, world.nodes.count, world.nodes.count])
    if count == 1, world.isManualPair { return restoreAndDecide() }
    while victims.count < count {
      victims.append(
        world.random.pick(world.nodes.filter { one in !victims.contains { $0 === one } }))
    }
    restore(victims, moves: world.random.pick([.atBackups, .atRestore, nil, nil]))
  }

  /// The metadata's host has the older backup.
  func restorePairInMoves() { restore(world.nodes, moves: .aroundFirstBackup) }

  /// Restores nodes that come back together. No command follows.
  private func restore(_ victims: [SimulatedNode], moves: Moves?) {
    let began = elapsed
    let others = world.nodes.filter { $0 !== victims[0] }
    let drained = world.random.pick(moves == .cancelled ? others : world.nodes)
    if moves == .atBackups { drain(drained) }
    if moves == .aroundFirstBackup { episodes.stage(drained, as: "draining") }
    for node in victims {
      takeBackup(of: node)
      if moves == .aroundFirstBackup {
        world.expect("\(drained.name) is drained") {
          world.newestMap.load(of: drained.id).owned == 0
        }
      }
      world.hurry(for: .milliseconds(10))
      sleep(episodes.duration(upTo: world.random.pick([5, 300, 1_500])))
    }
    sleep(episodes.duration(upTo: 2_000))
    if moves == .atRestore || moves == .cancelled { drain(drained) }
    world.calls.startSingleAttempt()
    sleep(episodes.duration(upTo: 200))
    let lagging = moves == .cancelled ? others : []
    for node in lagging { episodes.beginLag(of: node, behind: victims[0]) }
    episodes.announce("restore \(victims.map(\.name))")
    for node in victims { node.kill() }
    for node in lagging { episodes.endLag(of: node, behind: victims[0]) }
    // Of two replicas the second follows without a quorum.
    if victims.count > 1 || world.nodes.count - (moves != nil ? 1 : 0) < 3 {
      sleep(.milliseconds(50))
      for node in world.nodes { noteHeads(of: node) }
      allowRollback(of: victims)
      world.rollbacks.append(began..<elapsed + .seconds(1))
      if world.isPair, victims.count == 2 { world.forgetMaps() }
    }
    for node in victims { node.loseDisk(for: .backup) }
    if moves == .cancelled { episodes.stage(drained, as: "serving") }
    if world.isPair, victims.count == 2, moves == .atBackups || moves == .aroundFirstBackup {
      startMetadataHostAlone(undraining: drained)
    }
    together(
      victims.filter { $0.host == nil }.map { node in
        { [self] in
          sleep(episodes.duration(upTo: world.random.pick([100, 2_000])))
          node.start()
        }
      })
    world.expect("the restored nodes serve") { victims.allSatisfy { $0.host != nil } }
    if moves != nil { episodes.stage(drained, as: "serving") }
    world.awaitCalm()
    ClusterCheck(in: world).expectHealthy()
  }

  /// Restores an owner of a pair that has failover off. It serves nothing beside the newer replica, and may be drained
  /// meanwhile. Then an operator decides.
  private func restoreAndDecide() {
    let began = elapsed
    let (channel, owner) = backUpOwner()
    let follower = world.followers(of: channel.slot)[0]
    let keepsBackup = world.random.oneIn(2)
    episodes.announce("restore \(owner.name), and keep the \(keepsBackup ? "backup" : "replicas")")
    owner.kill()
    sleep(.milliseconds(50))
    // The replica of a pair follows without a quorum, and may lack the last messages.
    if !keepsBackup { noteHeads(of: follower) }
    allowRollback(of: [owner])
    let newest = head(of: channel, on: follower)
    world.rollbacks.append(began..<Instant.distantFuture)
    owner.loseDisk(for: .backup)
    owner.start()
    world.expect("\(owner.name) serves") { owner.host != nil }
    let isDrained = world.random.oneIn(2)
    if isDrained { episodes.stage(owner, as: "draining") }
    if Publisher(channel, in: world).publishOnce(at: owner, within: .seconds(5)) {
      channel.fail("the restored \(owner.name) acknowledges beside a newer replica")
    }
    let line = ClusterCheck(in: world).expectBad("rollback")
    if !line.advice.contains("backup resolve \(owner.name)") { world.fail("check says \(line)") }
    let preserved = head(of: channel, on: follower)
    // The owner's last requests may still have reached the replica.
    if !(newest..<newest + Limits.lossStride / 2).contains(preserved) {
      channel.fail("the newer replica on \(follower.name) went from \(newest) to \(preserved)")
    }
    decide(on: owner, keepsBackup ? .backup : .replicas)
    world.expect("the decision is carried out") { owner.host?.slots?.recovery.held.isEmpty == true }
    world.rollbacks[world.rollbacks.count - 1] = began..<elapsed + .seconds(1)
    if isDrained { episodes.stage(owner, as: "serving") }
    expectRecovery()
  }

  /// Restores an owner while a follower is down. The slot goes on from the other follower without an operator. Most of the
  /// time that follower lags, so that the late replica has to be set aside, also if its node has been drained meanwhile.
  private func restoreBesideAbsentFollower() {
    let began = elapsed
    let (channel, owner) = backUpOwner()
    let followers = world.followers(of: channel.slot)
    let absent = followers[0]
    let present = followers[1]
    let lags = !world.random.oneIn(3)
    if lags { episodes.beginLag(of: present, behind: owner) }
    episodes.announce("restore \(owner.name), while \(absent.name) is down")
    let lateHead = head(of: channel, on: absent)
    for node in [owner, absent] { node.kill() }
    if lags { episodes.endLag(of: present, behind: owner) }
    sleep(.milliseconds(50))
    for node in world.nodes { noteHeads(of: node) }
    let isLateNewer = lags && lateHead > head(of: channel, on: present)
    allowRollback(of: [owner])
    world.rollbacks.append(began..<elapsed + .seconds(1))
    owner.loseDisk(for: .backup)
    owner.start()
    Publisher(channel, in: world).insist(at: present, within: .seconds(25))
    let isDrained = isLateNewer && !world.random.oneIn(3)
    if isDrained { episodes.stage(absent, as: "draining", insists: true) }
    absent.start()
    if isDrained {
      world.expect("\(absent.name) deletes its replica", within: .seconds(120)) {
        absent.host?.slots?.follower.read { $0.replicas[channel.slot] == nil } == true
      }
      episodes.stage(absent, as: "serving")
    }
    expectRecovery()
    if isLateNewer { ClusterCheck(in: world).expectWarning("set-aside") }
  }

  /// The node that is to take a restored owner's slot loses its disk: before its promise, before the commit, or soon after.
  private func loseSuccessor() {
    let began = elapsed
    let (channel, owner) = backUpOwner()
    let followers = world.followers(of: channel.slot)
    let replacement: SimulatedNode.Replacement = world.random.pick([.empty, .backup])
    if replacement == .backup { for node in followers { node.takeBackup() } }
    Publisher(channel, in: world).insist(at: owner)
    episodes.announce("restore \(owner.name), before its successor loses its disk")
    owner.kill()
    owner.loseDisk(for: .backup)
    owner.start()
    let successor = awaitSuccessor(of: owner, in: channel.slot, among: followers)
    world.note("fault", "the successor \(successor.name) comes back \(replacement)")
    world.mayReportLoss = true
    successor.kill()
    for node in world.nodes { noteHeads(of: node) }
    sleep(.milliseconds(50))
    allowRollback(of: [owner, successor])
    world.rollbacks.append(began..<elapsed + .seconds(1))
    successor.loseDisk(for: replacement)
    sleep(episodes.duration(upTo: 2_000))
    successor.start()
    if replacement == .empty { replaceUnlessAccepted(successor) }
    expectRecovery()
  }

  /// One follower's disk hangs with the only changes since the owner's backup, until the restored owner has asked for its vote.
  /// The other follower loses its disk.
  func loseFollowerBesideSlowVoter() {
    let began = elapsed
    let channel = world.random.pick(world.channels)
    let owner = world.owner(of: channel.slot)
    let voter = world.followers(of: channel.slot)[0]
    let other = world.followers(of: channel.slot)[1]
    let votes = voter.votesDuringWrites
    for node in [other, owner] { takeBackup(of: node) }
    machine_hang_disk(voter.number, true)
    Publisher(channel, in: world).insist(at: owner)
    episodes.announce("restore \(owner.name) and \(other.name), while \(voter.name) writes")
    world.mayReportLoss = true
    for node in [owner, other] {
      node.kill()
      node.loseDisk(for: .backup)
    }
    owner.start()
    if poll(.seconds(5), { voter.votesDuringWrites > votes }) {
      world.marks.insert(.voteDuringWrite)
    }
    machine_hang_disk(voter.number, false)
    world.expect("\(voter.name) has written") { !voter.isWriting(for: owner.id) }
    noteHeads(of: voter)
    allowRollback(of: [owner, other])
    world.rollbacks.append(began..<elapsed + .seconds(1))
    other.start()
    expectRecovery()
  }

  // MARK: steps

  /// The other node's backup may have a newer map, so the restored host must use up no revision before that node answers.
  private func startMetadataHostAlone(undraining drained: SimulatedNode) {
    let first = world.nodes[0]
    first.start()
    world.expect("\(first.name) starts") { first.host != nil }
    let revision = first.host?.cluster?.map.value.revision
    let hasOlderMap = revision ?? .max < newestRevision
    if hasOlderMap, first.host?.cluster?.map.value.movingSlots.isEmpty == false {
      world.marks.insert(.hostOnOlderMap)
    }
    sleep(.milliseconds(2_500))
    let change = AdminStageRingRequest(node: drained.name, state: "serving", apply: true).encoded()
    do {
      _ = try NodeClients(in: world).client(of: first)
        .unary(AdminService.stageRing.path, change, timeout: .seconds(5))
      world.fail("the restored \(first.name) accepts a change of the ring without a witness")
    } catch {
      if hasOlderMap, "\(error)".contains("may have a newer ring") {
        world.marks.insert(.ringChangeOnOlderMap)
      }
    }
    if first.host?.cluster?.map.value.revision != revision {
      world.fail("the restored \(first.name) has changed its map without a witness")
    }
  }

  private func drain(_ node: SimulatedNode) {
    episodes.stage(node, as: "draining")
    sleep(episodes.duration(upTo: 1_200))
  }

  private func takeBackup(of node: SimulatedNode) {
    noteHeads(of: node)
    backedUpAt = backedUpAt ?? elapsed
    newestRevision = max(newestRevision, node.host?.cluster?.map.value.revision ?? 0)
    let heads = world.channels.map { "\($0.slot): \(head(of: $0, on: node))" }
    world.note("operator", "backup of \(node.name), with the heads \(heads)")
    node.takeBackup()
  }

  /// Picks a channel whose owner then has a backup, and later messages. Half of the time that owner also has the keys, and one
  /// is revoked after the backup.
  private func backUpOwner() -> (ChannelLedger, SimulatedNode) {
    let beside = world.channels.filter {
      world.owner(of: $0.slot) === world.owner(of: world.keys.slot)
    }
    let hasKeys = !beside.isEmpty && world.random.oneIn(2)
    let channel = world.random.pick(hasKeys ? beside : world.channels)
    let owner = world.owner(of: channel.slot)
    takeBackup(of: owner)
    if hasKeys { world.keys.awaitRevocation() }
    Publisher(channel, in: world).insist(at: owner)
    sleep(.milliseconds(200))
    return (channel, owner)
  }

  /// Waits for a step of the slot's election. Before any follower has promised, the winner is a guess.
  private func awaitSuccessor(of owner: SimulatedNode, in slot: UInt16, among: [SimulatedNode])
    -> SimulatedNode
  {
    let isEarly = world.random.oneIn(3)
    var found: SimulatedNode?
    poll(.seconds(5), every: .milliseconds(1)) {
      let map = world.newestMap
      found = among.first { node in
        let replica = node.host?.slots?.follower.read { $0.replicas[slot] }
        return map.owner(of: slot) == node.id || replica?.standing.isPromised(slot, in: map) == true
      }
      let hasYielded = owner.host?.slots?.recovery.disk.promised.contains(slot) == true
      return found != nil || isEarly && hasYielded
    }
    if !isEarly { sleep(episodes.duration(upTo: world.random.pick([5, 50, 500]))) }
    return found ?? world.random.pick(among)
  }

  /// A node on an empty disk needs `node replace --allow-loss` if some of its slots cannot fail over.
  private func replaceUnlessAccepted(_ node: SimulatedNode) {
    if poll(.seconds(4), { node.host?.slots?.isFit == true }) { return }
    world.note("operator", "replace \(node.name)")
    let request = AdminReplaceNodeRequest(node: node.name, allowLoss: true).encoded()
    let clients = NodeClients(in: world)
    world.expect("\(node.name) is replaced") {
      (try? clients.any().unary(AdminService.replaceNode.path, request, timeout: .seconds(30)))
        != nil
    }
    world.outcome.decisions += 1
  }

  private func expectRecovery() {
    world.awaitCalm()
    ClusterCheck(in: world).expectHealthy()
    world.keys.checkRolledBack()
  }

  private func decide(on node: SimulatedNode, _ keep: AdminResolveRestoreRequestKeep) {
    let request = AdminResolveRestoreRequest(node: node.name, keep: keep).encoded()
    let clients = NodeClients(in: world)
    world.expect("an operator decides") {
      (try? clients.any().unary(AdminService.resolveRestore.path, request, timeout: .seconds(10)))
        != nil
    }
    world.outcome.decisions += 1
  }

  // MARK: the messages that may be lost

  /// The channel's last sequence on a node that is up; 0 unless the node owns the slot or has a usable copy.
  private func head(of channel: ChannelLedger, on node: SimulatedNode) -> UInt64 {
    guard let host = node.host, let cluster = host.cluster else { return 0 }
    let copy = host.slots!.follower.read { $0.replicas[channel.slot] }
    let isOwner =
      cluster.byMap(channel.slot) == node.id && cluster.moves!.targets[channel.slot] == nil
    guard isOwner || copy?.state ?? .partial != .partial else { return 0 }
    let key = HeadRow.key(ChannelID(family: .skytale, name: channel.name))
    return (try? host.store.get(.state, key: key)).flatMap { try? HeadRow(decoding: $0) }?.last ?? 0
  }

  private func noteHeads(of node: SimulatedNode) {
    for channel in world.channels {
      floors[channel.name] = max(floors[channel.name] ?? 0, head(of: channel, on: node))
    }
  }

  /// Lets the channels of restored owners lose what lies above their floors, and their queue what came after the backups.
  private func allowRollback(of victims: [SimulatedNode]) {
    world.mayReportLoss = true
    let map = world.newestMap
    for channel in world.channels {
      let owners = [map.owner(of: channel.slot), map.move(of: channel.slot)?.target.owner]
      guard victims.contains(where: { owners.contains($0.id) }) else { continue }
      channel.allowLoss(above: floors[channel.name] ?? 0)
      if channel.slot == world.calls.slot { world.calls.allowRollback(to: backedUpAt ?? .zero) }
    }
  }
}
