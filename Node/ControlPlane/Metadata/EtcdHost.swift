import BaseCrypto
import ClusterMessages
import Etcd
import Metadata
package import NodeCore
import PeerRpc
import SlotStore
package import Tls

/// This node's part in the cluster's etcd: the connection, the tunnel, and the member if it runs one. Everything follows from
/// `record`. Belongs to the cluster's loop.
///
/// A member listens only on Unix sockets, and the nodes carry its traffic over their cluster port, so it needs no port and no
/// certificate. It takes about 125 MiB of disk, mostly for a preallocated log. Backups leave its folder out. After a member has
/// moved or been replaced, etcd cannot survive another loss for a few seconds.
package final class EtcdHost: @unchecked Sendable {
  /// The connection to one etcd.
  struct Access {
    let id: UInt64
    let client: EtcdClient
    let store: EtcdStore
  }

  /// The pause between the coordinator's looks at members that need no change.
  private static let restingTendSeconds = 10

  unowned let local: LocalNode
  unowned let metadata: MetadataState
  unowned let roster: Roster
  unowned let maps: MapReceiver
  unowned let proof: DirectoryProver
  private unowned let members: MembershipHost
  private unowned let keepers: KeeperHost
  /// Another node is the coordinator, or none is.
  var onCoordinator: () -> Void = {}

  let settings: NodeSettings.MetadataStorage
  let programs: EtcdPrograms
  /// For an external etcd.
  package let tls: TlsClientContext?
  package let offer = Guarded(EtcdTunnel.Offer())
  /// Runs this node's tunnel and the ends of other nodes' tunnels. It stops with the cluster's loop.
  package let tunnelLoop: EventLoop
  private(set) var access: Access?
  private(set) var process: EtcdProcess?
  private var lease: CoordinatorLease?
  private var folder: EtcdFolder?
  private var tunnel: EtcdTunnel?
  /// This node is a voter by the record, and has no data of that member.
  private(set) var hasLostMember = false
  /// After a member has failed here, the node takes no new one before this time.
  private var restsUntil = Instant.zero
  private var isProbing = false
  private var isGlancing = false
  /// The alarms that an external etcd reported last.
  private(set) var alarms: [String] = []
  private var isReadingAlarms = false

  /// The last report of each node that answers.
  var reports: [NodeID: ClusterEtcdReport] = [:]
  var isTending = false
  /// The revision at which this node compacted last.
  var compactedAt: UInt64 = 0
  var move: MetadataMove?
  /// The reason why the last automatic move failed, and the time of the next try.
  var obstacle = ""
  var nextMove = Instant.zero

  var record: ClusterEtcd? { metadata.record }
  var outage: Fault? { metadata.outage }
  var loop: EventLoop { local.loop }
  var log: Log { local.node.log }

  init(
    _ local: LocalNode, metadata: MetadataState, roster: Roster, members: MembershipHost,
    maps: MapReceiver, keepers: KeeperHost, proof: DirectoryProver
  ) throws(Fault) {
    self.local = local
    self.metadata = metadata
    self.roster = roster
    self.members = members
    self.maps = maps
    self.keepers = keepers
    self.proof = proof
    settings = local.settings.metadata
    programs = EtcdPrograms(name: settings.program, loop: local.loop, log: local.node.log)
    tls = try Self.tls(settings)
    do {
      tunnelLoop = try EventLoop.start(index: local.loop.index + 3, name: "etcd")
    } catch {
      throw Fault(.unavailable, "\(error)")
    }
  }

  package static func tls(_ settings: NodeSettings.MetadataStorage) throws(Fault)
    -> TlsClientContext?
  {
    guard settings.mode == .external, !settings.caFile.isEmpty else { return nil }
    let identity =
      settings.key.isEmpty ? nil : TlsFiles(certificate: settings.certificate, key: settings.key)
    do {
      return try TlsClientContext(
        TlsTrust(caFile: settings.caFile, identity: identity), protocols: [.h2])
    } catch {
      throw Fault(.badCertificate, "cluster.etcd_ca, etcd_cert or etcd_key: \(error)")
    }
  }

  /// The node serves by its own data directory, and has the cluster's signing keys.
  var isFit: Bool {
    local.status.mayServe && local.node.signing.value.edition > 0
  }

  var canRunMember: Bool {
    settings.mode == .auto && isFit && loop.now.monotonic >= restsUntil && programs.isInstalled
      && (outage == nil || betterFirstMember == nil)
  }

  // MARK: the record

  /// Makes connection, tunnel and member match the record.
  func apply() {
    guard let record, local.status.stage == .open else { return }
    do {
      if move == nil, folder?.isInPlace == false { dropFolder() }
      if !record.external || folder != nil {
        let folder = try openFolder()
        try openTunnel(record, folder)
        runMember(record, folder)
      }
    } catch {
      if local.silence.isNews("etcd folder", at: loop.now.monotonic) {
        log.error("the sockets for etcd cannot be made", ["why": .of("\(error)")])
      }
    }
    if let access, access.id == record.id { return aim(access.client, at: record) }
    let old = access
    let next = connect(to: record)
    access = next
    metadata.outage = nil
    compactedAt = 0
    noteAlarms([])
    lease = CoordinatorLease(store: next.store, own: local.own, loop: loop) { [unowned self] in
      noteCoordinator()
    }
    keepers.shareMetadata(in: next.store, id: record.id)
    old?.client.close()
    probe()
  }

  /// Gives up a folder that was deleted, and all that uses it. The member then counts as lost, and is replaced.
  private func dropFolder() {
    log.warn("the folder of etcd was deleted; creating it again")
    offer.value = EtcdTunnel.Offer()
    if record?.external == false { access?.client.setEndpoints([]) }
    process?.stop()
    tunnel?.stop()
    process = nil
    tunnel = nil
    folder = nil
  }

  func openFolder() throws(Fault) -> EtcdFolder {
    if let folder { return folder }
    let made = try EtcdFolder(data: local.node.settings.data)
    folder = made
    return made
  }

  func connect(to etcd: ClusterEtcd) -> Access {
    var wire: (@Sendable (String) -> Wire?)?
    if etcd.external, let tls { wire = { tls.makeWire(serverName: $0) } }
    let hedging: EtcdHedging = local.settings.profile == .wan ? .wan : .lan
    let client = EtcdClient(loop: loop, hedging: hedging, tls: wire)
    aim(client, at: etcd)
    let prefix = "/posthouse/\(local.clusterName)/\(Text.hex(bigEndianBytes(etcd.id)))/"
    return Access(id: etcd.id, client: client, store: EtcdStore(client, prefix: prefix))
  }

  private func aim(_ client: EtcdClient, at etcd: ClusterEtcd) {
    if etcd.external {
      return client.setEndpoints(settings.endpoints.map { .tcp(host: $0.host, port: $0.port) })
    }
    guard let folder else { return }
    let voters = etcd.members.filter(\.votes)
    client.setEndpoints(
      voters.map { folder.socket($0.clientSocket) },
      nearest: nearest(of: voters).map { folder.socket($0.clientSocket) })
  }

  /// This node's own voter, or else the only one of its region, if that node answers.
  private func nearest(of voters: [ClusterEtcdMember]) -> ClusterEtcdMember? {
    if let own = voters.first(where: { $0.node == local.own.value }) { return own }
    let near = voters.filter {
      roster.relays[NodeID($0.node)]?.region == local.settings.region
    }
    return near.count == 1 && reports[NodeID(near[0].node)] != nil ? near[0] : nil
  }

  private func openTunnel(_ record: ClusterEtcd, _ folder: EtcdFolder) throws(SocketError) {
    var wanted: [String: EtcdTunnel.Target] = [:]
    var offered = EtcdTunnel.Offer(
      barred: Set(roster.relays.filter(\.value.forgotten).keys))
    for member in record.members {
      let id = NodeID(member.node)
      // A forgotten node's vote may be needed for its own removal.
      offered.barred.remove(id)
      let address =
        roster.dialAddress(of: id)
        ?? roster.relays[id].flatMap { HostPort($0.address) }
      for socket in [member.peerSocket, member.clientSocket] {
        if id == local.own {
          offered.sockets[socket] = folder.socket(socket)
        } else if let address {
          wanted[socket] = EtcdTunnel.Target(
            node: id, address: address, carriesRaft: socket == member.peerSocket)
        }
      }
    }
    offer.value = offered
    if tunnel == nil {
      tunnel = EtcdTunnel(folder: folder, tls: local.tls, loop: tunnelLoop)
    }
    try tunnel?.open(wanted)
  }

  /// Starts or stops this node's member. A member runs only on a data directory that the cluster does not doubt.
  private func runMember(_ record: ClusterEtcd, _ folder: EtcdFolder) {
    let member = record.members.first { $0.node == local.own.value }
    let data = member.map {
      EtcdFolder.dataName(
        generation: record.generation, directory: local.status.dataDirectory.id, nonce: $0.nonce)
    }
    let isProved = local.status.phase == .proved
    // etcd goes on for a while with deleted files, and would vote by a log that no restart finds.
    let isDeleted = process.map { member?.votes == true && folder.hasLostLog($0.data) } ?? false
    if let running = process, running.data != data || !isProved || isDeleted {
      // A damaged voter gets a fresh start at once; a learner that fails has had one.
      if running.health == .fails,
        !running.etcd.members.contains(where: {
          $0.nonce == running.member.nonce && $0.votes
        })
      {
        restsUntil = loop.now.monotonic + .minutes(1)
      }
      running.stop()
      process = nil
    }
    process?.etcd = record
    hasLostMember = false
    guard isProved, process == nil else { return }
    folder.removeData(through: record.generation, except: data)
    guard let member, let data else { return }
    hasLostMember = member.votes && folder.hasLostLog(data)
    if hasLostMember { return }
    process =
      move?.handOver(member)
      ?? EtcdProcess(member, of: record, in: folder, on: local, programs: programs)
  }

  func restartMember() {
    process?.stop()
    process = nil
    apply()
  }

  // MARK: time

  func everySecond() {
    if record == nil, settings.mode == .embedded { return }
    apply()
    if local.status.isAside { return }
    process?.examine()
    probe()
    readAlarms()
    exchangeReports()
    restartIfDue()
    moveIfDue()
  }

  private func probe() {
    noteCoordinator()
    // Each linearizable read costs a round of etcd's leader to all members.
    let isLocal = outage == nil && record?.external == false
    lease?.tick(isCandidate: isFit && outage == nil, readsLocally: isLocal)
    if isLocal { glance() } else { refresh() }
    let isResting = isLocal && !isMemberDue && !isCompactionDue && nextStep == nil
    if !isResting || local.status.seconds % Self.restingTendSeconds == 0 { tend() }
  }

  /// Reads the nearest member's own state, and refreshes unless that promptly confirms what the watch has delivered.
  private func glance() {
    guard let access, let keeper = metadata.keeper, keeper.isWatching, !isGlancing else {
      return refresh()
    }
    isGlancing = true
    access.store.ask(.get(.key(RingRows.head), limit: 1), serializable: true) { [self] answer in
      isGlancing = false
      if case .got(let entries, _, _) = answer, entries.first?.modified == keeper.head { return }
      if !local.status.isSealed { refresh() }
    }
  }

  /// Reads etcd, which finds outages and repairs a watch that has gone silent.
  func refresh() {
    guard let access, let keeper = metadata.keeper, !isProbing else { return }
    isProbing = true
    keeper.refresh { [self] fault in
      isProbing = false
      guard access.id == record?.id, !local.status.isSealed else { return }
      if let fault, outage == nil {
        log.warn(
          "etcd does not answer; serving by the last map",
          ["why": .of(fault), "last_error": .of(access.client.lastFailure)])
      } else if fault == nil, outage != nil {
        log.info("etcd answers again")
      }
      metadata.outage = fault
      local.standing.change { $0.isEtcdDown = fault != nil }
    }
  }

  /// An etcd with an alarm answers reads, so `refresh` does not notice that it refuses writes.
  private func readAlarms() {
    guard let access, record?.external == true, outage == nil, !isReadingAlarms else { return }
    isReadingAlarms = true
    access.client.alarms { [self] found in
      isReadingAlarms = false
      if let found, access.id == record?.id, !local.status.isSealed { noteAlarms(found) }
    }
  }

  private func noteAlarms(_ found: [String]) {
    if found == alarms { return }
    alarms = found
    local.standing.change { $0.etcdAlarms = found.count }
    if found.isEmpty { return log.info("etcd has no alarm any more") }
    log.error(
      "etcd has an alarm and refuses writes", ["alarms": .of(found.joined(separator: ", "))])
  }

  private func noteCoordinator() {
    guard let holder = lease?.holder, holder != roster.host, !local.status.isSealed else {
      return
    }
    roster.setHost(holder)
    onCoordinator()
    members.refreshStanding()
    tend()
  }

  func stop() {
    offer.value = EtcdTunnel.Offer()
    move?.finish(Fault(.draining))
    access?.client.close()
    process?.stop()
    tunnel?.stop()
    process = nil
    tunnel = nil
  }
}
