import BaseCrypto
import ClusterMessages
package import DataPlane
import ManagedTls
package import NodeCore
package import PeerRpc
import SlotStore

/// Builds the parts that keep this node in its cluster, connects their events, and starts, ticks and stops them.
/// No part names it. They are rarely busy, and run on a loop of their own (docs/internals/cluster.md).
///
/// Other targets enter through this type. Incoming calls arrive on loop 0, as links do, and are passed to the cluster's loop.
/// The cluster's work must delay no message, and a node must serve even when it reaches no other.
package final class ClusterHost: @unchecked Sendable {
  // Lowest first: each uses only those before it.
  let local: LocalNode
  package let metadata: MetadataState
  package let roster: Roster
  private let seeds: Seeds
  package let clocks: ClockHost
  package let members: MembershipHost
  package let maps: MapReceiver
  private let removal: Removal
  private let inquiry: SlotInquiry
  package let admission: Admission
  private let keepers: KeeperHost
  package let proof: DirectoryProver
  package let bootstrap: Bootstrap
  package let witness: DirectoryWitness
  package let etcd: EtcdHost
  private let syncer: SyncHost
  private let poll: BootstrapPoll
  package let startup: StartupWatch
  package let admin: RingAdmin
  /// The exchange is nil in a cluster that is not managed.
  package let rosterExchange: RosterExchange?

  /// Checks the certificate and the directory, and counts the start. The store is open.
  package init(
    plane: DataPlaneHost, settings: NodeSettings.Cluster, index: Int, tap: ClusterCalls.Tap?
  ) throws(Fault) {
    local = try LocalNode(plane: plane, settings: settings, index: index, tap: tap)
    metadata = MetadataState(record: local.map.value.version > 0 ? try local.rows.etcd() : nil)
    roster = Roster(local, metadata: metadata)
    seeds = Seeds(local, roster: roster)
    clocks = ClockHost(local, roster: roster)
    members = MembershipHost(local, metadata: metadata, roster: roster, clocks: clocks)
    maps = MapReceiver(local, metadata: metadata, roster: roster, members: members)
    removal = Removal(local, metadata: metadata, members: members, maps: maps)
    inquiry = SlotInquiry(local, roster: roster)
    admission = Admission(local, metadata: metadata, roster: roster, maps: maps)
    keepers = KeeperHost(
      local, metadata: metadata, roster: roster, members: members, maps: maps, removal: removal,
      admission: admission)
    proof = DirectoryProver(
      local, metadata: metadata, roster: roster, seeds: seeds, members: members, maps: maps)
    bootstrap = Bootstrap(
      local, metadata: metadata, roster: roster, maps: maps, keepers: keepers, proof: proof)
    witness = DirectoryWitness(
      local, metadata: metadata, roster: roster, members: members, maps: maps, proof: proof,
      bootstrap: bootstrap)
    etcd = try EtcdHost(
      local, metadata: metadata, roster: roster, members: members, maps: maps, keepers: keepers,
      proof: proof)
    syncer = SyncHost(
      local, metadata: metadata, roster: roster, seeds: seeds, maps: maps, removal: removal,
      admission: admission, bootstrap: bootstrap)
    poll = BootstrapPoll(
      local, roster: roster, seeds: seeds, maps: maps, bootstrap: bootstrap, syncer: syncer)
    startup = StartupWatch(local, metadata: metadata, roster: roster, etcd: etcd, poll: poll)
    admin = RingAdmin(
      local: local, metadata: metadata, roster: roster, members: members, inquiry: inquiry,
      witness: witness, etcd: etcd)
    rosterExchange = try RosterExchange(local)
    try witness.recall()
    if let state = try local.rows.state() { roster.recall(state) }
    connectEvents()
    serveCalls()
  }

  /// These are all the ways from a part to a higher one. Each runs at once, on the cluster's loop.
  private func connectEvents() {
    roster.onNodes = { [unowned witness] in witness.receiveLosses($0) }
    roster.onMoves = { [unowned members] in members.receiveMoves() }
    roster.onDetour = { [unowned etcd, unowned members] in
      etcd.apply()
      members.refreshStanding()
    }
    members.onForgotten = { [unowned removal] in removal.receiveForgotten() }
    maps.onAnnounced = { [unowned proof] in proof.receiveMap() }
    maps.onPersisted = { [unowned removal] in removal.comeBack() }
    maps.onRecord = { [unowned etcd] in etcd.apply() }
    maps.onBehind = { [unowned syncer] in syncer.askForNews() }
    proof.onProved = { [unowned etcd] in etcd.apply() }
    bootstrap.onResolved = { [unowned self] in beginSeconds() }
    etcd.onCoordinator = { [unowned syncer] in syncer.receiveNewHost() }
    syncer.onWatchBehind = { [unowned etcd] in etcd.refresh() }
    TenantBinder.cancelAbandoned(in: maps, metadata: metadata)
    TenantRelocator(local, metadata: metadata, roster: roster, admission: admission).follow(maps)
  }

  private func serveCalls() {
    etcd.serveReports()
    syncer.serveCalls()
    poll.serveCalls()
    startup.serveCalls()
    maps.serveCalls()
    members.serveCalls()
    witness.serveCalls()
    admission.serveCalls()
    inquiry.serveCalls()
    admin.serveCalls()
    ChannelSurvey.serve(on: local, maps: maps)
  }

  // MARK: the beginning

  /// The listener is open at `address`: calls of others are answered, and this node begins to ask.
  package func open(at address: HostPort) {
    loop.post { [self] in
      roster.receiveListener(at: address)
      begin()
    }
  }

  private func begin() {
    let last = roster.relays[own].flatMap { HostPort($0.address) }
    roster.refreshOwn()
    roster.updatePeers()
    rosterExchange?.start()
    clocks.review()
    gate.suspend()
    // Requests for other nodes' slots need not wait for the proof.
    if maps.newest.version > 0 {
      let stored = maps.newest
      node.loops[0].post { [links] in links.receive(map: stored) }
    }
    proof.askForProof(last: last) { [self] answers in
      if isSealed { return }
      for answer in answers { maps.adopt(answer.response?.state?.etcd) }
      let verdict = proof.verdict(answers)
      if case .held(let why) = verdict, !why.twin.isEmpty {
        proof.hold(why)
      } else {
        proof.setAside(false)
        if let other = bootstrap.isApart(answers), !bootstrap.giveUpOwnCluster() {
          bootstrap.holdApart(other)
        } else if case .held(let why) = verdict {
          proof.hold(why)
        }
      }
      comeIn(answers)
    }
  }

  private func comeIn(_ answers: [ProofAnswer]) {
    status.open()
    if status.isForgotten {
      removal.reportForgotten("by an earlier run of it")
      gate.withhold(why: removal.forgottenText)
    }
    if maps.newest.version > 0 {
      node.log.info(
        "the last map is used",
        ["version": .of(maps.newest.version), "revision": .of(maps.newest.revision)])
      maps.announce(maps.newest)
    }
    roster.refreshLoad()
    if metadata.hasMoved {
      etcd.apply()
      beginSeconds()
    } else if roster.host == own {
      bootstrap.lookForNewerMap(answers) { [self] newer in
        keepers.takeUpMetadata(newer) { [self] in beginSeconds() }
      }
    } else if maps.newest.version == 0, settings.expect > 0, !seeds.isEmpty || settings.expect > 1 {
      poll.begin()
      beginSeconds()
    } else if maps.newest.version == 0, seeds.isEmpty {
      bootstrap.waitToBootstrap()
    } else {
      beginSeconds()
    }
  }

  /// Waits until this node has a map. Not on a loop. Throws what keeps it from ever getting one, and `draining` when
  /// `goOn` says no.
  package func waitForMap(_ goOn: () -> Bool) throws(Fault) {
    while true {
      let now = standing.value
      if let fault = now.fault { throw fault }
      if now.isIn { return }
      if !goOn() { throw Fault(.draining, "asked to stop before it was in the cluster") }
      pauseThread(.milliseconds(10))
    }
  }

  // MARK: time

  private func beginSeconds() {
    if status.seconds == 0 { everySecond() }
  }

  private func everySecond() {
    loop.assertCurrent()
    if isSealed { return }
    status.countSecond()
    let seconds = status.seconds
    if seconds % 2 == 0 { roster.refreshLoad() }
    // A process that is set aside is not the one that the others know.
    if !status.isAside {
      if !hostsMetadata { syncer.everySecond() }
      if roster.host == own { admission.showSelf() }
      if status.phase == .proved {
        admission.updateClusterVersion()
        admission.retireSharedPools()
      }
    }
    clocks.review()
    etcd.everySecond()
    proof.showInTurn()
    proof.findMovedNodes()
    startup.everySecond()
    witness.admitLearners()
    slots?.everySecond(seconds)
    if seconds % Limits.clusterKnownSeconds == 0 { witness.persistProgress() }
    refreshStanding()
    // Syncs are spread, so that not all nodes call in the same moment.
    let spread = Int64(Random.uint64() % UInt64(Limits.clusterSyncMilliseconds / 5))
    loop.schedule(after: .milliseconds(Limits.clusterSyncMilliseconds + spread)) { [unowned self] in
      everySecond()
    }
  }

  // MARK: the end

  /// Says good-bye; nothing is written after this.
  package func seal() {
    guard !isSealed else { return }
    witness.persistProgress(atOnce: true)
    status.seal()
    keyRoster?.close()
    slots?.stop()
    members.leave()
    etcd.stop()
  }

  package func stop() {
    loop.post { [self] in
      seal()
      calls.stop()
      roster.detours?.stop()
      loop.stop()
    }
    loop.join()
    rosterExchange?.stop()
    etcd.tunnelLoop.stop()
    etcd.tunnelLoop.join()
  }

}
