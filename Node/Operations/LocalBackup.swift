import AdminMessages
import Backups
import BaseCrypto
import ControlPlane
import NodeCore

/// A local backup is the work of `backup create`. The digests are computed on a thread of their own, because failovers and
/// retention wait for the store's one thread for long jobs.
struct LocalBackup: Sendable {
  private static let progressBytes: UInt64 = 16 << 20

  /// The node may stop while the digests are computed, so only the store's jobs use it.
  unowned let node: any OperatedNode
  let actor: String
  let request: AdminCreateBackupRequest
  let send: @Sendable (AdminBackupProgress) -> Bool
  let done: @Sendable (Fault?) -> Void

  private var target: BackupFolder {
    BackupFolder("/" + request.directory.split(separator: "/").joined(separator: "/"))
  }

  func begin() {
    guard request.directory.hasPrefix("/") else {
      return done(Fault(.badRequest, "the backup directory must be an absolute path"))
    }
    node.store.upkeep { store in
      do throws(Fault) {
        let folder: BackupFolder = try target.prepareUnfinished(id: Random.uint64())
        let own: BackupManifest.Node = BackupManifest.Node(
          name: node.cluster?.name ?? node.settings.nodeName, id: node.cluster?.own ?? .none,
          version: PosthouseVersion.text)
        var manifest: BackupManifest = BackupManifest(
          taken: .zero, cluster: node.cluster?.clusterName ?? "", node: own.name, nodes: [own])
        try store.checkpoint(to: folder.path, countsAsBackup: false) { path throws(Fault) in
          manifest.taken = try BackupFolder(path).announceManifest()
        }
        WorkerThread.detach(named: "backup") { [manifest] in
          let size: Result<UInt64, Fault> = Result { () throws(Fault) in
            try complete(manifest, in: folder, of: store)
          }
          if size.fault != nil { folder.remove() }
          store.upkeep { finish(size, $0) }
        }
      } catch {
        done(error)
      }
    }
  }

  /// Writes the manifest, gives the folder its name, and returns the size of all files.
  private func complete(
    _ empty: BackupManifest, in folder: BackupFolder, of store: Store
  ) throws(Fault) -> UInt64 {
    var manifest: BackupManifest = empty
    var bytes: UInt64 = 0
    var shown: UInt64 = 0
    for file in try folder.checkpointFiles() {
      let entry: BackupManifest.File = try folder.digest(file)
      manifest.files.append(entry)
      bytes += entry.bytes
      guard bytes - shown >= Self.progressBytes else { continue }
      shown = bytes
      store.upkeep { [bytes] _ in _ = send(AdminBackupProgress(bytes: bytes)) }
    }
    try folder.write(manifest)
    try folder.move(to: target)
    return bytes
  }

  private func finish(_ size: Result<UInt64, Fault>, _ store: Store) {
    guard case .success(let bytes) = size else { return done(size.fault) }
    store.noteBackup(path: target.path)
    node.audit.record(
      AuditEntry(actor: actor, action: "backup.create", subject: request.directory, outcome: "done")
    )
    _ = send(
      AdminBackupProgress(
        bytes: bytes, done: true, directory: request.directory,
        lacksCa: node.cluster?.keyRoster != nil))
    done(nil)
  }
}
