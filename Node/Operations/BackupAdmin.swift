import AdminMessages
import Backups
import ClusterMessages
import ControlPlane
import ManagedTls
import NodeCore
import PeerRpc

/// The node's side of `cluster backup` is here. The command pulls one piece at a time, so no node
/// buffers more than that piece.
struct BackupAdmin: Sendable {
  typealias Reply = @Sendable (Result<[UInt8], Fault>) -> Void

  /// A larger read is cut to this size.
  private static let maximumPieceBytes: UInt32 = 2 << 20
  /// The time is below the command's default timeout, so that the command learns which node is silent.
  private static let forwardTimeout: Interval = .seconds(20)

  unowned let node: any OperatedNode
  let actor: String

  private var name: String { node.cluster?.name ?? node.settings.nodeName }

  /// Answers the steps that other nodes forward. The node must not listen yet.
  static func serve(_ node: any OperatedNode, on cluster: ClusterHost) {
    cluster.calls.serve(ClusterService.backup) { [unowned node] asked, _, reply throws(Fault) in
      try BackupAdmin(node: node, actor: asked.actor).take(.init(request: asked.request)) {
        result in
        reply(result.map { ClusterOperatorResponse(answer: $0) })
      }
    }
  }

  /// Takes an operator's step, or forwards it to the node that it names.
  func route(_ bytes: [UInt8], _ home: EventLoop, _ reply: @escaping Reply) {
    do throws(Fault) {
      let step: AdminBackupStep = try AdminBackupStep(request: bytes)
      guard let cluster = node.cluster, step.node != 0, step.node != cluster.own.value else {
        return try take(step, reply)
      }
      cluster.calls.call(
        NodeID(step.node), ClusterService.backup,
        ClusterOperatorRequest(request: bytes, actor: actor), timeout: Self.forwardTimeout, on: home
      ) { reply($0.map(\.answer)) }
    } catch {
      reply(.failure(error))
    }
  }

  private func take(_ step: AdminBackupStep, _ reply: @escaping Reply) throws(Fault) {
    let snapshots: BackupSnapshots = node.backupSnapshots
    var result: AdminBackupStepResult = AdminBackupStepResult()
    if node.readiness.isDraining { throw Fault(.draining) }
    switch step.action {
    case .survey: result.survey = survey
    case .begin:
      try node.recoveryKeys.requireUse(by: step)
      try snapshots.begin(step, by: actor, at: node.context)
    case .list:
      result.files = try snapshots.renew(step.snapshot)
      result.survey = survey
      if !result.files.isEmpty { result.roster = node.cluster?.keyRoster?.roster.encoded ?? [] }
    case .renew: _ = try snapshots.renew(step.snapshot)
    case .read: return try read(step, reply)
    case .release: snapshots.release(step.snapshot, at: node.context)
    case .confirm: return try confirm(step, reply)
    default: throw Fault(.badRequest, "the step of the backup has no known action")
    }
    reply(.success(result.encoded()))
  }

  private func read(_ step: AdminBackupStep, _ reply: @escaping Reply) throws(Fault) {
    let files: [AdminBackupFile] = try node.backupSnapshots.renew(step.snapshot)
    guard step.file < files.count, step.offset <= files[Int(step.file)].bytes else {
      throw Fault(.badRequest, "the snapshot has no byte \(step.offset) of file \(step.file)")
    }
    node.store.read { store in
      reply(
        Result { () throws(Fault) in
          let piece: [UInt8] = try BackupFolder(store.snapshotPath(step.snapshot)).read(
            files[Int(step.file)].path, at: step.offset,
            count: Int(min(step.length, Self.maximumPieceBytes)))
          return AdminBackupStepResult(piece: piece).encoded()
        })
    }
  }

  /// Records a complete backup. The node watches the backup only if it can see the directory itself.
  private func confirm(_ step: AdminBackupStep, _ reply: @escaping Reply) throws(Fault) {
    try step.requireAbsoluteDirectory()
    BackupSnapshots.audit(
      step.snapshot, by: actor, "done", at: node.context, directory: step.directory)
    node.store.upkeep { store in
      let isVisible: Bool = BackupFolder(step.directory).mayExist
      store.noteBackup(path: isVisible ? step.directory : nil)
      reply(.success(AdminBackupStepResult().encoded()))
    }
  }

  private var survey: AdminBackupSurvey {
    var out: AdminBackupSurvey = AdminBackupSurvey(version: PosthouseVersion.text)
    out.obstacles = node.readiness.reasons(forWrites: false)
    node.recoveryKeys.describe(in: &out)
    guard let cluster = node.cluster else {
      out.nodes = [AdminBackupNode(name: name, slots: 1)]
      return out
    }
    cluster.standing.change { $0.quietUntil = Timestamp.monotonic() + .minutes(1) }
    let map: RingMap = cluster.map.value
    let relays: [NodeID: ClusterRelay] = cluster.standing.value.nodes.filter { !$0.value.forgotten }
    out.cluster = cluster.clusterName
    out.revision = map.revision
    out.nodes = Set(map.nodes.map(\.id) + relays.keys + [cluster.own]).sorted().map { id in
      AdminBackupNode(
        id: id.value, name: cluster.shownName(of: id), address: relays[id]?.address ?? "",
        slots: UInt32(map.ownedCountWithoutLanes(of: id)))
    }
    out.obstacles += BackupObstacles(map: map, cluster: cluster, held: node.heldSlots).texts
    return out
  }
}

extension AdminBackupStep {
  fileprivate func requireAbsoluteDirectory() throws(Fault) {
    guard directory.hasPrefix("/"), directory.utf8.count <= 4_096 else {
      throw Fault(.badRequest, "the backup directory must be an absolute path")
    }
  }
}
