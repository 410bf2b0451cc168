import AdminMessages
import Base
import CallSim
import ClusterMessages
import Codec
import Grpc
import Ownership
import Replication
import Ring
import TestKit
import machine

@testable import ControlPlane
@testable import Relay
@testable import ReplicationHost

/// Brings faults about, and ends each of them. An episode that loses disks begins in a cluster at rest; all other faults may
/// overlap.
final class Episodes {
  enum Kind: CaseIterable {
    case kill, stop, pause, isolate, cutOut, cutIn, powerOff
    case cutPair, cutEtcd, pauseEtcd, resetConnections, hangDisk, fillDisk, failWrites, setClock,
      drain
    case backUp

    /// The faults after which a node's channels accept again within `failoverLimit`.
    static let ofOwners: [Kind] = [.kill, .stop, .pause, .isolate, .cutOut, .cutIn, .powerOff]
  }
  private static let failoverLimit = Interval.seconds(3)
  /// After a possible loss, a tenant's next owner first asks all nodes for revocations, and waits 2 s for the failed one.
  private static let reviewedFailoverLimit = Interval.seconds(5)
  private static let stallLimit = Interval.milliseconds(200)
  private unowned let world: World
  private let clients: NodeClients
  private lazy var machines = MachineFaults(self, in: world)
  private var cuts: [[Int32]: Int] = [:]
  /// The nodes whose drain has ended with an error.
  private var unansweredDrains: [SimulatedNode] = []

  init(in world: World) {
    self.world = world
    clients = NodeClients(in: world)
  }

  /// The episodes that suit the deployment, each with its share of the draws.
  private var choices: [(name: String, weight: Int, run: () -> Void)] {
    let rights = EndedRights(episodes: self, world: world)
    let ring = RingChanges(episodes: self, world: world)
    let shortages = Shortages(episodes: self, world: world)
    let failsOver = world.isPair ? 0 : 1
    let hasTime = world.deployment.hasWildClocks ? 0 : 1
    return [
      ("restore", 6, { Restores(self, in: self.world).runOne() }),
      ("overlapping faults", 6, overlappingFaults),
      ("one fault", failsOver, singleFault),
      ("rebooted follower", failsOver, rebootedFollower),
      ("deposed owner", failsOver, deposedOwner),
      ("second fault", 4 * failsOver, strikeSuccessor),
      ("lost disk", failsOver, lostDisk),
      ("lost target", failsOver, lostTarget),
      ("blackout", world.deployment.isSynced ? 1 : 0, blackout),
      ("switchover", 3 * failsOver, PlannedStops(world: world).runOne),
      ("snapshot", 2 * failsOver, Snapshots(episodes: self, world: world).runOne),
      ("late node", 2 * failsOver, LateNodes(episodes: self, world: world).runOne),
      ("removal", world.nodes.count > 3 ? 2 : 0, removal),
      ("wrong clock", 1, machines.bootWithWrongClock),
      ("damaged writes", failsOver, machines.damageWrites),
      ("failing write", 1, machines.failSlowWrite),
      ("full disks", hasTime, shortages.fillAllDisks),
      (
        "many queues", world.deployment.memoryLimit == "128MiB" ? 2 * hasTime : 0,
        shortages.loadManyQueues
      ),
      ("revocation", 3 * failsOver * hasTime, rights.revokeInFailover),
      ("expiry", world.deployment.isManaged ? 1 : 0, rights.outliveCredential),
      ("namesake", hasTime, rights.reuseName),
      ("silent owner", world.nodes.count == 3 ? 4 : failsOver, ring.silenceOwner),
      ("down node", failsOver, ring.drainBesideDownNode),
      ("sick node", world.isPair ? 10 : 1, ring.drainSickNode),
    ]
  }

  func runOne() {
    let lots = choices.flatMap { repeatElement($0, count: $0.weight) }
    let episode = world.scenario == .restores ? lots[0] : world.random.pick(lots)
    world.note("episode", episode.name)
    if world.random.oneIn(10) { world.hush(for: duration(upTo: 10_000)) }
    episode.run()
    undoLateDrains()
    sleep(duration(upTo: 2_500))
  }

  func duration(upTo milliseconds: Int) -> Interval {
    Interval(nanoseconds: Int64(world.random.below(milliseconds * 1_000_000)))
  }

  func announce(_ fault: String) {
    world.hurry(for: .milliseconds(20))
    sleep(.milliseconds(5))
    sleep(duration(upTo: 10))
    world.note("fault", fault)
    world.outcome.faults += 1
  }

  // MARK: episodes

  /// One fault in a cluster at rest, and the time until the node's channel answers.
  private func singleFault() {
    world.awaitCalm()
    let channel = world.random.pick(world.channels)
    let kind = world.random.pick(Kind.ofOwners)
    let victim = world.owner(of: channel.slot)
    let entry = world.random.pick(world.nodes.filter { $0 !== victim })
    let newBases = world.outcome.newBases
    defer {
      world.awaitCalm()
      if world.outcome.newBases > newBases {
        world.fail("\(kind) \(victim.name) alone reports a possible loss")
      }
    }
    announce("\(kind) \(victim.name) alone")
    together([
      { self.strike(kind, victim, for: self.duration(upTo: 5_000)) },
      { self.expectAnswer(in: channel, at: entry, after: "\(kind) \(victim.name)") },
    ])
  }

  /// A follower loses power with a request on its way to the disk. Once it is back, the owner's majority rests on it.
  private func rebootedFollower() {
    world.awaitCalm()
    let channel = world.random.pick(world.channels)
    let owner = world.owner(of: channel.slot)
    let followers = world.newestMap.followerSlice(of: channel.slot)
    let pair = world.nodes.filter { followers.contains($0.id) }
    announce("\(pair[0].name) loses power as a follower")
    poll(.seconds(1), every: Interval(nanoseconds: 100_000)) {
      pair[0].isWriting(for: owner.id)
    }
    strike(.powerOff, pair[0], for: duration(upTo: 1_000))
    world.awaitCalm()
    announce("kill \(pair[1].name), the other follower")
    together([
      { self.strike(.kill, pair[1], for: .seconds(4)) },
      { self.expectAnswer(in: channel, at: owner, after: "the reboot of \(pair[0].name)") },
    ])
  }

  /// A voter has not heard the outcome of an election when the old owner reaches it again. Only its promise keeps the two from
  /// forming a quorum.
  private func deposedOwner() {
    world.awaitCalm()
    let channel = world.random.pick(world.channels)
    let owner = world.owner(of: channel.slot)
    let voter = world.followers(of: channel.slot)[1]
    let rest = world.nodes.filter { $0 !== owner && $0 !== voter }.map(\.number)
    func links(_ node: SimulatedNode, _ machines: [Int32]) -> [(Int32, Int32)] {
      machines.flatMap { [(node.number, $0), ($0, node.number)] }
    }
    let lasting = links(owner, rest + [etcdMachine]) + links(voter, [etcdMachine])
    announce("isolate \(owner.name), which reaches only \(voter.name) after the election")
    // The new map must still be on its way when the voter is cut off.
    for other in rest { machine_set_latency(other, voter.number, 30_000_000) }
    cut(lasting + links(owner, [voter.number]), true)
    poll(Self.failoverLimit, every: Interval(nanoseconds: 200_000)) {
      world.newestMap.owner(of: channel.slot) != owner.id
    }
    cut(links(voter, rest), true)
    for other in rest { machine_set_latency(other, voter.number, 300_000) }
    cut(links(owner, [voter.number]), false)
    _ = Publisher(channel, in: world).publishOnce(at: owner, within: .seconds(3))
    cut(lasting + links(voter, rest), false)
    world.awaitCalm()
  }

  /// An owner fails with a publish that only one follower has. A second fault strikes as soon as that follower has won.
  private func strikeSuccessor() {
    world.awaitCalm()
    let channel = world.random.pick(world.channels)
    let owner = world.owner(of: channel.slot)
    let followers = world.followers(of: channel.slot).shuffled(using: &world.random)
    let entry = followers[0]
    let publisher = Publisher(channel, hasProducerID: false, in: world)
    publisher.insist(at: entry)
    spawn { _ = publisher.publishOnce(at: entry, within: .seconds(25)) }
    beginLag(of: entry, behind: owner)
    announce("\(owner.name) loses power, before a fault of its successor")
    owner.powerOff(keepingWrites: !world.deployment.isSynced)
    poll(Self.failoverLimit, every: Interval(nanoseconds: 200_000)) {
      world.owner(of: channel.slot) !== owner
    }
    let kind = world.random.pick([Kind.hangDisk, .failWrites, .failWrites, .fillDisk])
    let victim = world.random.oneIn(3) ? entry : followers[1]
    world.note("fault", "\(kind) \(victim.name)")
    strike(kind, victim, for: .seconds(world.random.pick([2, 12, 12])))
    endLag(of: entry, behind: owner)
    restart([owner])
  }

  /// Times the first answer after a fault that strikes at this moment.
  func expectAnswer(in channel: ChannelLedger, at entry: SimulatedNode, after fault: String) {
    let began = elapsed
    sleep(.milliseconds(20))
    let limit = world.outcome.newBases > 0 ? Self.reviewedFailoverLimit : Self.failoverLimit
    let due = elapsed + Self.failoverLimit
    guard Publisher(channel, in: world).publishOnce(at: entry, within: limit) else {
      channel.fail("no answer within \(limit) of \(fault)")
    }
    if elapsed > due, limit > Self.failoverLimit {
      world.outcome.excuses.count("a failover takes over 3 s: the review of an earlier loss")
    }
    let wait = (elapsed - began).nanoseconds / 1_000_000
    world.outcome.longestWaitMilliseconds = max(world.outcome.longestWaitMilliseconds, wait)
  }

  /// Drains a node and lets it join again, before any fault, and times the publishers' answers.
  func plannedMoves() {
    let node = world.random.pick(world.nodes)
    stage(node, as: "draining")
    world.expect("\(node.name) is drained") { world.newestMap.load(of: node.id).owned == 0 }
    sleep(duration(upTo: 1_000))
    stage(node, as: "serving")
    world.awaitCalm()
    world.outcome.longestStallMilliseconds = world.longestAnswer.nanoseconds / 1_000_000
    let ownTime = world.longestAnswer.nanoseconds - world.spikesInLongestAnswer.nanoseconds
    if world.longestAnswer > Self.stallLimit,
      !world.excuses(
        "a planned move stalls a publisher: slow packets and syncs in a row",
        if: ownTime < Self.stallLimit.nanoseconds / 2)
    {
      world.fail(
        "a planned move stalls a publisher for \(world.outcome.longestStallMilliseconds) ms")
    }
  }

  /// A further node joins among other faults.
  func grow(by node: SimulatedNode) {
    let join = { [self] in
      sleep(duration(upTo: 1_000))
      announce("\(node.name) joins")
      world.add(node)
    }
    together([join, overlappingFaults])
    undoLateDrains()
    world.awaitCalm()
  }

  /// A node leaves for good: it is drained and stopped, or is killed and fails over. Then an operator has it forgotten, or evicts
  /// it from a managed cluster.
  private func removal() {
    world.awaitCalm()
    let node = world.random.pick(world.nodes)
    if world.deployment.isManaged, world.random.oneIn(2) { return evictWhileRunning(node) }
    let isDrained = world.random.oneIn(2)
    announce("remove \(node.name), \(isDrained ? "drained" : "killed")")
    if isDrained { stage(node, as: "draining", insists: true) } else { node.kill() }
    world.expect("\(node.name) has no slots") { world.newestMap.load(of: node.id).owned == 0 }
    if isDrained { node.stop() } else { ClusterCheck(in: world).expectBad("members") }
    world.remove(node)
    let verb = world.deployment.isManaged ? "evict" : "forget"
    world.shell.insist("node \(verb) \(node.name) --yes" + (isDrained ? "" : " --allow-loss"))
    world.outcome.removals += 1
    world.awaitCalm()
  }

  /// An operator shuts a stolen node out. Its slots fail over, and nothing that it has acknowledged meanwhile is lost.
  func evictWhileRunning(_ node: SimulatedNode) {
    announce("evict \(node.name), which goes on running")
    world.calls.allowLapses()
    let other = world.random.pick(world.nodes.filter { $0 !== node })
    let secrets = EvictedSecrets(of: node, beside: other, in: world)
    world.shell.require("node evict \(node.name) --yes", at: other)
    secrets.expectRefused()
    for channel in world.channels
    where Publisher(channel, in: world).publishOnce(at: node, within: .seconds(1)) {
      channel.fail("the evicted \(node.name) acknowledges a message")
    }
    node.kill()
    world.remove(node)
    world.outcome.removals += 1
    world.awaitCalm()
  }

  func overlappingFaults() {
    together(
      (0...world.random.below(4)).map { _ in
        { [self] in
          let kind = world.random.pick(Kind.allCases + [.kill, .kill, .pause, .drain])
          var victim = world.random.pick(world.nodes)
          if world.random.oneIn(2), let involved = awaitStep() {
            if !world.random.oneIn(3) { victim = involved }
            world.note("fault", "\(kind) \(victim.name) in a step")
            world.outcome.faults += 1
          } else {
            sleep(duration(upTo: 2_000))
            announce("\(kind) \(victim.name)")
          }
          strike(kind, victim, for: duration(upTo: world.random.pick([300, 4_000, 4_000, 13_000])))
        }
      })
  }

  /// Waits for a short step of a hand-over or a failover, and returns a node that takes part.
  private func awaitStep() -> SimulatedNode? {
    let phases: [SlotSource.Phase] = [.sealing, .completing, .intending, .committing, .handed]
    let phase = world.random.pick(phases)
    let takesFailovers = world.random.oneIn(3)
    var found: NodeID?
    poll(.seconds(5), every: Interval(nanoseconds: 700_000)) {
      for host in world.clusterHosts {
        if takesFailovers, host.moves!.states.isOpeningAny { found = host.own }
        for channel in world.channels {
          guard let leaving = host.moves!.sources[channel.slot], leaving.machine.phase == phase
          else { continue }
          found = world.random.pick([leaving.id.source, leaving.id.target])
        }
      }
      return found != nil
    }
    return world.nodes.first { $0.id == found }
  }

  /// A node comes back empty, or on a snapshot. Half of the time it was the only follower that the owner reached, and
  /// that owner is killed.
  private func lostDisk() {
    world.awaitCalm()
    let slot = world.random.pick(world.channels).slot
    let owner = world.owner(of: slot)
    let followers = world.nodes.filter { world.newestMap.followerSlice(of: slot).contains($0.id) }
    let isOwnerLost = world.random.oneIn(2)
    let victim = isOwnerLost ? owner : followers[0]
    let lagging = followers[1]
    let replacement: SimulatedNode.Replacement = world.random.pick([.empty, .snapshot])
    if replacement == .snapshot { takeBackup(of: victim) }
    if !isOwnerLost { beginLag(of: lagging, behind: owner) }
    announce("\(victim.name) loses its disk, and comes back \(replacement)")
    victim.kill()
    victim.loseDisk(for: replacement)
    if !isOwnerLost {
      owner.powerOff(keepingWrites: true)
      endLag(of: lagging, behind: owner)
    }
    sleep(duration(upTo: 2_000))
    victim.start()
    if !isOwnerLost {
      sleep(duration(upTo: 6_000))
      owner.start()
    }
    world.awaitCalm()
  }

  /// A node comes back on a snapshot, and follows slots before any other node tells it that its disk is old.
  func lateWitness() {
    let node = world.random.pick(world.nodes)
    var losses: UInt64? { node.host?.cluster?.status.dataDirectory.losses }
    let before = losses
    takeBackup(of: node)
    announce("\(node.name) comes back on a snapshot, and its witnesses answer late")
    node.kill()
    node.loseDisk(for: .snapshot)
    world.expect("\(node.name) has no slots") { world.newestMap.load(of: node.id).owned == 0 }
    world.unwitnessed = node.id
    node.start()
    let hasFollowed = poll(.seconds(10)) {
      losses == before && world.channels.contains { node.isMarkedInSync($0.slot) }
    }
    world.unwitnessed = nil
    if hasFollowed, poll(.seconds(20), { losses != before }) {
      world.marks.insert(.diskAcceptedLate)
    }
    world.awaitCalm()
  }

  /// Takes a backup, and waits until the other nodes have heard of later writes: only these tell them a snapshot's age.
  private func takeBackup(of node: SimulatedNode) {
    node.takeBackup()
    world.hurry(for: .milliseconds(20))
    sleep(.seconds(4))
  }

  /// A node gets its slots back after a failover, and loses its disk while the source of a hand-over is killed.
  private func lostTarget() {
    world.awaitCalm()
    let target = world.owner(of: world.random.pick(world.channels).slot)
    let wantsBackup = world.random.oneIn(2)
    if wantsBackup { takeBackup(of: target) }
    announce("pause \(target.name), before it loses its disk")
    strike(.pause, target, for: .seconds(2))
    var source: SimulatedNode?
    poll(.seconds(5), every: .milliseconds(1)) {
      source = world.nodes.first { node in
        node.host?.cluster?.moves?.sources.values.contains { $0.machine.phase == .committing }
          == true
      }
      return source != nil
    }
    guard let source else { return }
    sleep(duration(upTo: 20))
    world.note("fault", "kill \(source.name), and \(target.name) loses its disk")
    for node in [source, target] { node.kill() }
    if wantsBackup { sleep(.seconds(3)) }
    // An operator who restores an owner gives up all that came after the backup.
    guard wantsBackup, world.newestMap.load(of: target.id).owned == 0 else {
      target.loseDisk()
      return restart([source, target])
    }
    world.note("fault", "\(target.name) comes back on a backup")
    let losses = { [world] in
      world.clusterHosts.compactMap { $0.keeper?.now.relays[target.id]?.losses }.max()
    }
    let before = losses()
    target.loseDisk(for: .backup)
    target.start()
    world.expect("the cluster hears of the backup") { losses() != before }
    restart([source])
  }

  func restart(_ nodes: [SimulatedNode]) {
    together(
      nodes.map { node in
        { [self] in
          sleep(duration(upTo: 2_000))
          node.start()
        }
      })
    world.awaitCalm()
  }

  /// All machines lose power, and half of the time one of them its disk.
  private func blackout() {
    world.awaitCalm()
    let victim =
      !world.isPair && world.random.oneIn(2)
      ? world.owner(of: world.random.pick(world.channels).slot) : nil
    announce("blackout, and the disk of \(victim?.name ?? "nobody") is lost")
    for node in world.nodes { node.powerOff() }
    victim?.loseDisk()
    restart(world.nodes)
  }

  // MARK: faults

  func strike(_ kind: Kind, _ node: SimulatedNode, for time: Interval) {
    if time > .seconds(8) { world.calls.allowLapses() }
    let own = node.number
    let others = world.nodes.map(\.number).filter { $0 != own }
    let outwards = others.map { (own, $0) }
    let inwards = others.map { ($0, own) }
    let withEtcd = [(own, etcdMachine), (etcdMachine, own)]
    let other = world.random.pick(others)
    func during(_ set: (Bool) -> Void) {
      set(true)
      sleep(time)
      set(false)
    }
    switch kind {
    case .kill, .stop, .pause, .powerOff, .hangDisk, .failWrites: strikeProcess(kind, node, during)
    case .isolate: during { cut(outwards + inwards + withEtcd, $0) }
    case .cutOut: during { cut(outwards, $0) }
    case .cutIn: during { cut(inwards, $0) }
    case .cutPair: during { cut([(own, other), (other, own)], $0) }
    case .cutEtcd: during { cut(withEtcd, $0) }
    case .pauseEtcd: during { machine_pause(etcdMachine, $0) }
    case .fillDisk: during { node.setSpace($0 ? .full : .plenty) }
    case .setClock where world.isPair:
      // A node of a pair that starts during the other's fault cannot tell that its clock is wrong.
      if exchange(&node.isStruck, with: true) { return }
      machines.withWrongClock(of: node) { sleep(time) }
      node.isStruck = false
    case .setClock: machines.withWrongClock(of: node) { sleep(time) }
    case .backUp: backUp(at: node)
    case .resetConnections:
      for peer in others + [etcdMachine] where !world.random.oneIn(3) {
        machine_reset_connections(own, peer)
      }
    case .drain: during { stage(node, as: $0 ? "draining" : "serving") }
    }
  }

  private func strikeProcess(
    _ kind: Kind, _ node: SimulatedNode, _ during: ((Bool) -> Void) -> Void
  ) {
    if node.isStruck { return }
    node.isStruck = true
    defer { node.isStruck = false }
    switch kind {
    case .pause: during { machine_pause(node.number, $0) }
    case .hangDisk: during { machine_hang_disk(node.number, $0) }
    case .failWrites: machines.failWrites(of: node, during: during)
    case .powerOff:
      during { $0 ? node.powerOff(keepingWrites: !world.deployment.isSynced) : node.start() }
    case .stop:
      // Publishes are under way while the node takes its last steps.
      spawn { [world, cluster = node.host?.cluster] in
        poll(.seconds(10), every: .milliseconds(1)) { cluster?.isSealed != false }
        world.hurry(for: .milliseconds(40))
      }
      during { $0 ? node.stop() : node.start() }
    default: during { $0 ? node.kill() : node.start() }
    }
  }

  /// A backup may fail among other faults, but an acknowledged one is whole.
  private func backUp(at node: SimulatedNode) {
    let folder = "\(world.folder)/backup-\(elapsed.nanoseconds)"
    // RocksDB's files have random ids.
    machine_digest_only_lengths()
    guard world.shell.ask("cluster backup \(folder)", at: node).isDone else { return }
    let verdict = world.shell.run("backup verify \(folder)")
    if !verdict.isDone { world.fail("an acknowledged backup is damaged: \(verdict.errors)") }
  }

  /// Lets the owner acknowledge messages that this follower does not get.
  func beginLag(of follower: SimulatedNode, behind owner: SimulatedNode) {
    cut([(owner.number, follower.number)], true)
    world.hurry(for: .milliseconds(40))
    sleep(.milliseconds(40))
  }

  /// Drops what the owner has sent meanwhile.
  func endLag(of follower: SimulatedNode, behind owner: SimulatedNode) {
    machine_reset_connections(owner.number, follower.number)
    cut([(owner.number, follower.number)], false)
  }

  /// Cuts directions, or ends these cuts; other faults may keep the same directions cut.
  func cut(_ directions: [(from: Int32, to: Int32)], _ isCut: Bool) {
    for (from, to) in directions {
      cuts[[from, to], default: 0] += isCut ? 1 : -1
      machine_cut(from, to, cuts[[from, to]]! > 0)
    }
  }

  /// Changes the node's state in the ring, as `posthouse node drain` and `node join` do. A drain may be refused.
  func stage(_ node: SimulatedNode, as state: String, insists: Bool = false) {
    let request = AdminStageRingRequest(node: node.name, state: state, apply: true)
    var refusal = ""
    let isDone = poll(.seconds(120), every: .milliseconds(300)) {
      do {
        _ = try clients.any().unary(
          AdminService.stageRing.path, request.encoded(), timeout: .seconds(30))
        return true
      } catch {
        refusal = "\(error)"
        world.note("operator", "\(node.name) is not \(state): \(error)")
        guard state == "draining", !insists else { return false }
        unansweredDrains.append(node)
        return true
      }
    }
    if !isDone { world.fail("\(node.name) cannot be staged as \(state): \(refusal)") }
  }

  /// Undoes drains that have timed out. A paused node reads such a request when it resumes, and carries it out then.
  func undoLateDrains() {
    if unansweredDrains.isEmpty { return }
    sleep(.seconds(2))
    while let node = unansweredDrains.popLast() { stage(node, as: "serving") }
  }
}
