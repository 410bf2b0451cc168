import ClusterMessages
import Etcd
import NodeCore
import Pipes

/// Runs one member of etcd as a child process, and starts it again when it exits. Belongs to the cluster's loop.
///
/// The kernel kills the child when the node dies. In a hot restart, the old process kills it before it releases the data
/// directory.
///
/// Elections use pre-vote and a timeout of 400 ms, or 1.5 s with the profile `wan`. etcd requires five heartbeats in a timeout,
/// so an idle cluster cannot slow them without delaying failovers. An etcd without `--experimental-snapshot-catchup-entries`,
/// such as 3.4, keeps 5,000 entries in memory. Most hold a whole map, so that can take some hundreds of megabytes.
final class EtcdProcess: @unchecked Sendable {
  let member: ClusterEtcdMember
  /// The name of the member's data in the folder.
  let data: String
  /// The etcd that the member belongs to; a first start joins its members.
  var etcd: ClusterEtcd
  /// The program that runs; nil between an exit and the next start.
  private(set) var program: String?
  private let programs: EtcdPrograms
  private let folder: EtcdFolder
  private let settings: NodeSettings.Cluster
  private let loop: EventLoop
  private let log: Log
  private let probe: EtcdClient
  private var child: ChildProgram?
  private var isStopped = false
  private var isProbing = false
  private var role = ClusterEtcdReportHealth.unspecified
  /// Exits since the member last answered.
  private var exits = 0
  /// The way the process ended last, with its last error.
  private(set) var lastExit = ""

  var health: ClusterEtcdReportHealth { exits >= Limits.etcdFailedStarts ? .fails : role }

  /// Starts the process.
  init(
    _ member: ClusterEtcdMember, of etcd: ClusterEtcd, in folder: EtcdFolder, on local: LocalNode,
    programs: EtcdPrograms
  ) {
    self.programs = programs
    self.member = member
    self.etcd = etcd
    self.folder = folder
    data = EtcdFolder.dataName(
      generation: etcd.generation, directory: local.status.dataDirectory.id, nonce: member.nonce)
    settings = local.settings
    loop = local.loop
    log = local.node.log
    probe = EtcdClient(loop: loop)
    probe.setEndpoints([folder.socket(member.clientSocket)])
    start()
  }

  private var arguments: [String] {
    // etcd requires at least five heartbeats in one timeout.
    let election: Int64 = settings.failoverTimes.etcdElectionMilliseconds
    let peers = etcd.members.map { "\($0.name)=\($0.peerUrl)" }.joined(separator: ",")
    return [
      "--name=\(member.name)", "--data-dir=\(data)",
      "--listen-peer-urls=\(member.peerUrl)", "--initial-advertise-peer-urls=\(member.peerUrl)",
      "--listen-client-urls=\(member.clientUrl)", "--advertise-client-urls=\(member.clientUrl)",
      "--initial-cluster=\(peers)", "--initial-cluster-token=\(etcd.id)",
      "--initial-cluster-state=\(etcd.members.count == 1 ? "new" : "existing")",
      "--election-timeout=\(election)", "--heartbeat-interval=\(election / 5)", "--pre-vote=true",
      // `EtcdRoster` protects the majority. etcd's own check refuses a learner while any voter is down.
      "--strict-reconfig-check=false",
      "--snapshot-count=\(Limits.etcdSnapshotEntries)", "--max-wals=2",
      "--enable-grpc-gateway=false", "--logger=zap", "--log-level=error", "--log-outputs=stderr",
    ]
  }

  private func start() {
    if isStopped { return }
    guard let program = programs.path(for: etcd) else {
      return receiveExit("there is no program \(settings.metadata.program)")
    }
    self.program = program
    if !etcd.bundled, program == programs.bundled {
      log.warn(
        "there is no etcd on the PATH, so this node runs the bundled etcd; once all members do, no older etcd can join"
      )
    }
    // etcd does not bind where a socket of its last run is left.
    folder.remove(member.peerSocket)
    folder.remove(member.clientSocket)
    // An etcd without this option ignores the variable, but would refuse the flag.
    let catchUp: String = "ETCD_EXPERIMENTAL_SNAPSHOT_CATCHUP_ENTRIES=\(Limits.etcdCatchUpEntries)"
    let command: [String] = EtcdPrograms.launcher(in: folder.path) + [catchUp]
    let complaint = Guarded("")
    let events = ChildProgram.Events(
      line: { _ in },
      complaint: { line in
        if !line.isEmpty {
          complaint.value = ": " + String(decoding: line.prefix(400), as: UTF8.self)
        }
      },
      end: { [self] how in loop.post { [self] in receiveExit(how + complaint.value) } })
    do throws(Fault) {
      child = try ChildProgram(
        command + [program] + arguments, longest: 1 << 20, diesAtOnce: true, events)
    } catch {
      receiveExit("\(error)")
    }
  }

  private func receiveExit(_ how: String) {
    if isStopped { return }
    child?.abort(milliseconds: 0)
    child = nil
    program = nil
    role = .unspecified
    lastExit = how
    exits += 1
    log.warn("this node's member of etcd has exited; starting it again", ["why": .of(how)])
    loop.schedule(after: .milliseconds(100 << Int64(min(exits, 7)))) { [self] in
      // A voter without its log must not start empty: it is replaced.
      let votes = etcd.members.contains { $0.nonce == member.nonce && $0.votes }
      if votes, !folder.hasLog(data) { role = .lost } else { start() }
    }
  }

  /// Asks the member for its role, which `health` then reports.
  func examine() {
    if isProbing || child == nil { return }
    isProbing = true
    probe.health { [self] found in
      isProbing = false
      guard child != nil else { return }
      role = found
      if found != .unspecified { exits = 0 }
    }
  }

  /// Passes this member's role as the leader to the voter on one of these nodes.
  func moveLeader(toOneOf nodes: Set<UInt64>, _ done: @escaping () -> Void) {
    probe.listMembers { [self] members in
      let voters = (members ?? [:]).filter { $0.value.votes && nodes.contains($0.value.node) }
      guard let id = voters.keys.min(), !isStopped else { return done() }
      probe.moveLeader(to: id) { _ in done() }
    }
  }

  /// Kills the process and waits for its end, so that a successor finds its files unlocked. etcd syncs before it answers; on
  /// SIGTERM a leader would spend seconds on a hand-over through tunnels that are closed by then.
  func stop() {
    isStopped = true
    probe.close()
    child?.abort(milliseconds: 1_000)
    child = nil
    folder.remove(member.peerSocket)
    folder.remove(member.clientSocket)
  }
}
