import AdminMessages
import Base
import BaseCrypto
import CallSim
import ClusterMessages
import Digest
import FoundationEssentials
import Glibc
import Grpc
import Ownership
import Replication
import Report
import Ring
import Store
import TestKit
import Token
import machine

@testable import ControlPlane
@testable import NodeCore
@testable import Operations
@testable import Relay
@testable import ReplicationHost
@testable import SlotStore

/// One run: two to nine nodes and an etcd, agents, callers, workers and an operator, a few episodes of faults, and the checks.
///
/// Beside the ledgers and the operators' own checks, a run demands the following:
/// - No revision has two maps. The cluster stabilises by itself, and every follower then has its owner's rows.
/// - No node raises a base, unless a power cut under `written` or a second fault beside a lost disk leaves the voters
///   without a proof. A pair's restore counts as such.
/// - Nobody has to run a command after crashes and power cuts. A late replica with newer messages is set aside.
/// - A channel answers within 3 s of a single fault, and a planned move stalls no publisher for more than 200 ms. A node
///   that stops gracefully gives up all its slots, and its channel answers within 300 ms.
/// - Every node finds exactly the agents that keep a registration alive.
/// - Stored jobs run on disks below `disk.min_free`. A node that is down holds up no move between two others.
/// - A node always starts, and never traps.
///
/// Runs with clocks an hour off do not check the streams of revoked keys.
final class World: @unchecked Sendable {
  /// Names hash into the slots below this number.
  static let hashSlotCount: UInt16 = 16
  /// The ring has only those slots, and then the pools of regions. A binding requires the whole ring, and an exchange of slots
  /// requires unused ones.
  var slotBits: Int {
    switch plan?.episode {
    case .binding: Limits.slotBits
    case .demand: 7
    default: 4
    }
  }
  let seed: UInt64
  let home: String
  var folder: String { "\(home)/\(seed)" }
  let plant: Plant?
  let isVerbose: Bool
  var random: SimRandom
  private(set) var nodes: [SimulatedNode] = []
  private(set) var channels: [ChannelLedger] = []
  let deployment: Deployment
  /// Two nodes keep the metadata themselves, wait for no majority, and never fail over.
  let isPair: Bool
  /// The node that joins when the workload already runs; nil: there is none, or it has begun to join.
  private var newcomer: SimulatedNode?
  /// A JWT of each tenant that has signed in.
  private(set) var signIns: [String: SignIn] = [:]
  /// A pair whose nodes do not take a restored owner's slots without an operator.
  var isManualPair: Bool { isPair && seed % 2 == 0 }
  let scenario: Scenario
  /// nil: the nodes have no regions.
  let plan: RegionPlan?
  /// The mark that this run must reach, and those that it has reached.
  let goal: Mark?
  var marks: Set<Mark> = []
  /// No node answers the proofs of this node's directory.
  var unwitnessed: NodeID?
  var outcome = Outcome()
  /// The times from a backup to the end of its restore in which changes of keys may be lost.
  var rollbacks: [Range<Instant>] = []
  /// `posthouse check` has asked for the revocations since a backup to be repeated.
  var wasToldToRepeatRevocations = false
  /// The faults since the cluster was last at rest may keep the voters from proving that nothing is lost.
  var mayReportLoss = false
  /// The lines of `posthouse check` that an episode has given a cause to warn, and that cause.
  var warnings: [String: String] = [:]
  private var unmarked = UnmarkedSlots()
  private(set) var keys: KeyOperator!
  private(set) var calls: CallLoad!
  /// The longest time that a publisher has waited for an answer.
  var longestAnswer = Interval(nanoseconds: 0)
  /// The part of that time in which the simulated machines delayed a packet or a sync for long.
  var spikesInLongestAnswer: Interval = .seconds(0)
  /// Agents begin nothing new.
  private(set) var isEnding = false
  private var busyUntil = Instant.zero
  private var quietUntil = Instant.zero
  private var hurried: Set<SlotMoveID> = []
  private var resting: [Signal] = []
  /// The first map that a node showed of each revision.
  private var maps: [UInt64: RingMap] = [:]
  private(set) lazy var newestMap = RingMap(slotBits: slotBits)
  /// The revision of each process's map that has been compared with `maps`.
  private var compared: [ObjectIdentifier: UInt64] = [:]

  init(seed: UInt64, home: String, scenario: Scenario, goal: Mark?, plant: Plant?, isVerbose: Bool)
  {
    self.scenario = scenario
    self.goal = goal
    self.seed = seed
    self.home = home
    self.plant = plant
    self.isVerbose = isVerbose
    random = SimRandom(seed: seed)
    deployment = Deployment(seed: seed, scenario: scenario, evicts: goal == .evictedTokens, &random)
    plan = scenario == .regions ? RegionPlan(seed: seed, &random) : nil
    let drawn: Int32 = random.pick([2, 2, 3, 3, 3, 3, 3, 3, 3, 4, 4, 5])
    let count = plan?.layout.count ?? Int(goal?.nodeCount ?? drawn)
    isPair = count == 2
    nodes = (0..<count).map { SimulatedNode(Int32($0 + 1), region: plan?.layout[$0], in: self) }
    if scenario == .mixed, goal == nil, !isPair, random.oneIn(4) { newcomer = nodes.removeLast() }
  }

  func run() {
    let episodes = Episodes(in: self)
    let tenants = TenantOperator(in: self)
    form(beside: tenants, episodes)
    tenants.check()
    let organisation = tenantName("org-")
    createTenant(organisation)
    note("world", "the tenant has slot \(TenantID(org: organisation).slot)")
    channels = (0..<5).map { _ in ChannelLedger(channelName(of: organisation), in: self) }
    let publishers =
      (0..<6).map {
        Publisher(channels[$0 % channels.count], hasProducerID: $0 < 4, in: self).run
      } + channels.suffix(2).map { SkytaleAgent($0, in: self).run }
    let readers = channels.suffix(3).map { Reader($0, in: self) }
    keys = KeyOperator(organisation, in: self)
    calls = CallLoad(tenant: organisation, in: self)
    let policies = PolicyOperator(organisation, skill: calls.skill, in: self)
    let grants = GrantOperator(in: self)
    let peer = deployment.hasPeer ? PeerCluster(exportsOf: organisation, in: self) : nil
    for reader in readers { spawn(reader.run) }
    let skilled = (0..<(deployment.hasRegistry ? 4 : 0)).map { SkillAgent($0, in: self) }
    for agent in skilled { spawn(agent.run) }
    let operators = [keys.run, policies.run, tenants.run, grants.run, { peer?.run() }]
    together(publishers + operators + [calls.run, { self.runFaults(episodes) }])
    for channel in channels { channel.checkArchive() }
    for reader in readers { reader.checkComplete() }
    keys.check()
    policies.check()
    tenants.check()
    grants.check()
    peer?.check()
    if deployment.hasRegistry { SkillAgent.check(skilled, in: self) }
    checkCopies()
    plan?.checkPlacement(in: self)
    ClusterCheck(in: self).expectHealthy()
    LastLoss(episodes: episodes, world: self).run()
    outcome.digest = machine_digest()
  }

  private func runFaults(_ episodes: Episodes) {
    if let plan {
      plan.runEpisode(with: episodes, in: self)
    } else if let goal {
      goal.reach(by: episodes, in: self)
    } else {
      if random.oneIn(4) { episodes.plannedMoves() }
      let late = newcomer.take()
      if let late { episodes.grow(by: late) }
      for _ in 0..<(late == nil ? 3 : 2) { episodes.runOne() }
    }
    awaitCalm()
    isEnding = true
  }

  /// In a quarter of the runs, an operator drains a node while the later ones join.
  private func form(beside tenants: TenantOperator, _ episodes: Episodes) {
    try? FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    note("world", "\(nodes.count) nodes, late: \(newcomer?.name ?? "none"), \(deployment)")
    spawn(on: etcdMachine) { [self] in
      do { _ = try SimulatedEtcd(ignoresCompares: plant == .mapWithoutCompare) } catch {
        fail("\(error)")
      }
    }
    plan?.shapeMachines(in: self)
    let drained = nodes.count > 2 && random.oneIn(4) ? nodes[random.below(2)] : nil
    for node in nodes {
      connect(node)
      if node === nodes[min(2, nodes.count - 1)], let drained {
        episodes.stage(drained, as: "draining")
      }
      node.setUp()
      node.start()
      tenants.receiveStart(of: node)
      expect("\(node.name) joins") { node.host != nil }
    }
    if let drained { episodes.stage(drained, as: "serving") }
    episodes.undoLateDrains()
    spawn { [self] in while true { watch() } }
    awaitCalm()
    outcome.failovers = 0
    outcome.handOvers = 0
  }

  private func connect(_ node: SimulatedNode) {
    setClock(of: node)
    for other in nodes where other !== node {
      machine_set_latency(node.number, other.number, random.pick([100_000, 300_000, 2_000_000]))
    }
  }

  /// Starts a further node, which then takes part in all faults.
  func add(_ node: SimulatedNode) {
    connect(node)
    node.setUp()
    nodes.append(node)
    node.start()
  }

  // MARK: tenants

  var shell: Shell { Shell(world: self) }

  func tenantName(_ prefix: String) -> String { name(prefix) { TenantID(org: $0).slot } }

  func channelName(of tenant: String) -> String {
    name("\(tenant)/sim/") { ChannelID(family: .skytale, name: $0).slot }
  }

  /// The file with the tenant's root.
  func root(of tenant: String) -> String { "\(folder)/\(tenant).root" }

  /// Only in a cluster at rest.
  func createTenant(_ tenant: String) {
    shell.require("tenant create \(tenant) --no-key --root \(root(of: tenant))")
    if deployment.isManaged { signIn(tenant) }
  }

  /// Makes a key for the tenant's agents, and signs in with it. Only in a cluster at rest.
  func signIn(_ tenant: String) {
    let node = random.pick(nodes)
    let made: AdminCreateKeyResponse? = try? NodeClients(in: self).client(of: node).unary(
      AdminService.createKey, AdminCreateKeyRequest(tenant: tenant))
    guard let signIn = made.flatMap({ SignIn(key: $0.apiKey, at: node) }) else {
      fail("a cluster at rest gives \(tenant) no token")
    }
    signIns[tenant] = signIn
  }

  func save(_ text: String, to path: String) {
    do { try PrivateFile.write(path, Array(text.utf8)) } catch { fail("\(error)") }
  }

  // MARK: clocks and names

  /// The most by which a node's clock is off.
  var clockOffsetMilliseconds: Int { deployment.hasWildClocks ? 3_600_000 : 200 }
  /// The most by which the clocks of two nodes differ, with a margin.
  var clockError: Interval { .milliseconds(2 * Int64(clockOffsetMilliseconds) + 100) }

  func setClock(of node: SimulatedNode) {
    let most = clockOffsetMilliseconds
    let usual = Int64(random.within(-most...most)) * 1_000_000
    machine_set_clock_offset(node.number, usual + node.clockError.nanoseconds)
  }

  /// Draws a name whose slot the small ring has. With regions, half of the names lie in the three slots next to the pools.
  func name(_ prefix: String, slot: (String) -> UInt16) -> String {
    let lowest: UInt16 = plan != nil && random.oneIn(2) ? Self.hashSlotCount - 3 : 0
    return (random.below(1 << 30)...).lazy.map { prefix + String($0) }
      .first { (lowest..<Self.hashSlotCount).contains(slot($0)) }!
  }

  func isInPool(_ slot: UInt16) -> Bool { slot >= 1 << slotBits }

  // MARK: reports

  func note(_ source: String, _ text: String) {
    if isVerbose { print("\(elapsed.nanoseconds / 1_000) \(source) \(text)") }
  }

  func fail(_ violation: String) -> Never {
    print("seed \(seed), after \(elapsed.nanoseconds / 1_000_000) ms: \(violation)")
    _exit(1)
  }

  /// Takes a node's log line about a new base, of which readers will hear.
  func receiveLossReport(_ line: String, from node: SimulatedNode) {
    if !excusesAlarm("a node reports a possible loss", isUnmarked: !unmarked.unprovable.isEmpty) {
      fail("\(node.name) raises a false alarm: \(line)")
    }
    outcome.newBases += 1
  }

  private func excusesAlarm(_ finding: String, isUnmarked: Bool) -> Bool {
    excuses("\(finding): the faults leave no proof", if: mayReportLoss)
      || excuses("\(finding): a disk is lost before the in-sync marks", if: isUnmarked)
  }

  /// Returns `applies`, and counts the excuse if it does. Is called where a check would fail without it.
  func excuses(_ name: String, if applies: Bool) -> Bool {
    outcome.excuses.allows(name, if: applies)
  }

  /// Whether a restore may have dropped a change that was made at one of these times.
  func isRolledBack(_ times: [Instant]) -> Bool {
    times.contains { time in rollbacks.contains { $0.contains(time) } }
  }

  func expect(_ claim: String, within limit: Interval = .seconds(60), _ holds: () -> Bool) {
    if !poll(limit, holds) { fail("not in time: \(claim)") }
  }

  // MARK: the pace of agents

  /// Has agents send without rest for a moment: most races need a message under way.
  func hurry(for time: Interval) {
    busyUntil = max(busyUntil, elapsed + time)
    let woken = resting
    resting = []
    for signal in woken { signal.raise() }
  }

  /// Has agents begin nothing for a time: in a busy cluster, the next write repairs or hides some faults.
  func hush(for time: Interval) { quietUntil = elapsed + time }

  /// Lets an agent wait between two requests.
  func rest(upTo milliseconds: Int) {
    pause(upTo: milliseconds)
    if elapsed < quietUntil { sleep(quietUntil - elapsed) }
  }

  /// Lets an agent wait within a piece of work that it has begun.
  func pause(upTo milliseconds: Int) {
    if elapsed < busyUntil { return sleep(Interval(nanoseconds: Int64(random.below(2_000_000)))) }
    let signal = Signal()
    resting.append(signal)
    // Between regions, failovers and faults last longer.
    let longest = milliseconds * (scenario == .regions ? 4 : 1)
    _ = signal.wait(milliseconds: random.within(1...longest))
    resting.removeAll { $0 === signal }
  }

  // MARK: the cluster

  var clusterHosts: [ClusterHost] { nodes.compactMap { $0.host?.cluster } }

  func owner(of slot: UInt16) -> SimulatedNode { node(newestMap.owner(of: slot)) }

  func followers(of slot: UInt16) -> [SimulatedNode] { newestMap.followerSlice(of: slot).map(node) }

  func node(_ id: NodeID) -> SimulatedNode { nodes.first { $0.id == id }! }

  /// Lets revisions be given again: the metadata is restored with the nodes that keep it.
  func forgetMaps() {
    maps = [:]
    newestMap = RingMap(slotBits: slotBits)
  }

  /// Takes a stopped node out of the run.
  func remove(_ node: SimulatedNode) { nodes.removeAll { $0 === node } }

  /// Compares the nodes' maps, counts changes of owners, and hurries agents whose slot is about to be sealed.
  private func watch() {
    sleep(.milliseconds(4))
    calls?.check()
    for host in clusterHosts {
      let map = host.map.value
      let isNew = compared.updateValue(map.revision, forKey: ObjectIdentifier(host)) != map.revision
      if isNew, maps[map.revision, default: map] != map {
        fail("two maps have revision \(map.revision)")
      }
      maps[map.revision] = map
      if map.revision > newestMap.revision { count(changesTo: map) }
      for channel in channels {
        guard let move = host.moves?.sources[channel.slot]?.id else { continue }
        if host.moves?.sources[channel.slot]?.machine.phase != .offering,
          hurried.insert(move).inserted
        {
          hurry(for: .milliseconds(10))
        }
      }
    }
  }

  private func count(changesTo map: RingMap) {
    for slot in 0..<UInt16(newestMap.slotCount)
    where map.owner(of: slot) != newestMap.owner(of: slot) {
      let isHandOver = map.epoch(of: slot) == newestMap.epoch(of: slot) + 1
      if isHandOver { outcome.handOvers += 1 } else { outcome.failovers += 1 }
    }
    unmarked.receive(map, after: newestMap, nodes: nodes)
    checkElections(in: map)
    newestMap = map
    let owners = (0..<UInt16(min(map.slotCount, 40))).map { slot in
      nodes.first { $0.id == map.owner(of: slot) }.map { "\($0.number)" } ?? "-"
    }
    note("world", "revision \(map.revision) has the owners \(owners.joined())")
  }

  func receiveFailedDisk(of node: SimulatedNode) {
    unmarked.receiveFailedDisk(of: node.id, in: newestMap, nodes: nodes)
  }

  private func checkElections(in map: RingMap) {
    for slot in 0..<UInt16(map.slotCount)
    where map.succession(of: slot, since: newestMap.epoch(of: slot)) == .unclean {
      if !excusesAlarm("an election is unclean", isUnmarked: unmarked.unprovable.contains(slot)) {
        fail("slot \(slot) has had an unclean election without a cause")
      }
    }
  }

  /// Whether the node's replica of the slot would count in a failover.
  func canVote(_ host: ClusterHost, on slot: UInt16) -> Bool {
    let standing = host.slotHost.follower.read { $0.replicas[slot]?.standing }
    return host.slotHost.recovery.disk.trust(in: slot) == .intact
      && standing?.mayVote(directoryLosses: host.status.dataDirectory.losses) == true
  }

  /// The reason why the cluster is not at rest with all its copies; nil: it is.
  var unrest: String? {
    if let node = nodes.first(where: { $0.host == nil }) { return "\(node.name) does not serve" }
    if let slot = newestMap.movingSlots.first {
      let phase = owner(of: slot).host?.cluster?.moves?.sources[slot]?.machine.phase
      return
        "slots \(newestMap.movingSlots) are to move, the first in the phase \(phase.map { "\($0)" } ?? "none")"
    }
    for (slot, region) in newestMap.regions.pooledSlots(among: newestMap.nodes)
    where owner(of: slot).region?.name != region {
      return "slot \(slot) of the pool of \(region) is at \(owner(of: slot).name)"
    }
    for host in clusterHosts {
      let map = host.map.value
      let copies = host.slotHost.leader.facts.value
      let owned = map.load(of: host.own).owned
      if host.metadata.hasMoved == isPair || host.status.phase != .proved {
        return "\(host.name) is not proved"
      }
      if map.revision != newestMap.revision || owned == 0 { return "\(host.name) has another map" }
      if (0..<UInt16(map.slotCount)).contains(where: {
        map.owner(of: $0) == host.own && host.slotHost.isPinned($0)
      }) {
        return "\(host.name) compares slots with their replicas"
      }
      for slot in 0..<UInt16(map.slotCount) where map.followerSlice(of: slot).count > 1 {
        if map.followerSlice(of: slot).contains(host.own), !canVote(host, on: slot) {
          return "\(host.name) has no vote on slot \(slot)"
        }
      }
      if !host.moves!.sources.isEmpty || !host.moves!.targets.isEmpty {
        return "\(host.name) has moves under way"
      }
      // A region with fewer than three nodes has fewer replicas of its pool.
      let wanted = (0..<UInt16(map.slotCount)).filter { map.owner(of: $0) == host.own }
        .map { isInPool($0) ? map.followerSlice(of: $0).count : min(nodes.count - 1, 2) }
      if copies.inSync != wanted.reduce(0, +) {
        return "\(host.name) has \(copies.inSync) copies of \(owned) slots"
      }
    }
    return nil
  }

  /// Waits until the cluster has been at rest for longer than its figures may lag.
  func awaitCalm() {
    var since = elapsed
    let isCalm = poll(.seconds(90)) {
      if unrest != nil { since = elapsed }
      return elapsed > since + .milliseconds(Limits.replicationTickMilliseconds + 100)
    }
    if !isCalm { fail("the cluster does not come to rest: \(unrest ?? "")") }
    mayReportLoss = false
    unmarked = UnmarkedSlots()
  }

  /// Every follower has its owner's rows.
  private func checkCopies() {
    var difference = ""
    // A follower outside the quorum may still be receiving a large transfer.
    let limit: Interval = .seconds(plan?.hasSlowLinks == true ? 90 : 3)
    let areEqual = poll(limit, every: .milliseconds(500)) {
      for slot in 0..<UInt16(newestMap.slotCount) {
        let stores = ([newestMap.owner(of: slot)] + newestMap.followerSlice(of: slot)).map {
          node($0).host!.store
        }
        for range in SlotRows.copied(slot) {
          let rows = stores.map { try? liveRows(in: range, of: $0) }
          if rows.allSatisfy({ $0 != nil && $0 == rows[0] }) { continue }
          let keys = rows.map { Set(($0 ?? []).map { Text.hex($0.key) }) }
          let odd = keys.flatMap { $0.symmetricDifference(keys[0]) }.sorted().prefix(3)
          difference =
            "slot \(slot), \(range.table): \(keys.map(\.count)) rows, not all with the keys \(odd)"
          return false
        }
      }
      return true
    }
    if !areEqual { fail("copies differ: \(difference)") }
  }

  /// A queue trims its log, and a replica that has missed the trim keeps the slot's entries of the dropped records for longer.
  private func liveRows(in range: SlotRange, of store: Store) throws -> [Row] {
    let rows = try store.rows(in: range, limitBytes: .max)
    guard range.table == .slots else { return rows }
    return try rows.filter { try store.get(.records, key: $0.value) != nil }
  }
}
