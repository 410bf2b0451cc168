import AdminMessages
import Backups
import BaseCrypto
import ClusterMessages
import ControlPlane
import ManagedTls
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

  /// Whether the cluster manages its own CA, which only `cluster backup` saves. A stopped node has no `cluster` to ask.
  private var lacksCA: Bool {
    node.cluster?.keyRoster != nil || CertificateDirectory(data: node.settings.data).isManaged
  }

  func begin() {
    guard request.directory.hasPrefix("/") else {
      return done(Fault(.badRequest, "the backup directory must be an absolute path"))
    }
    // A node that was down may not have heard of the recovery key yet.
    node.recoveryKeys.exchangeWithAll { unconfirmed in
      node.store.upkeep { store in
        do throws(Fault) { try take(store, unconfirmed: unconfirmed) } catch { done(error) }
      }
    }
  }

  /// With a recovery key, the checkpoint stays in the data directory, and only ciphertext reaches the target's disk.
  private func take(_ store: Store, unconfirmed: [String]) throws(Fault) {
    let id: UInt64 = Random.uint64()
    let key: RecoveryKey.Public? = node.recoveryKeys.key.half
    let folder: BackupFolder = try target.prepareUnfinished(id: id)
    let checkpoint: BackupFolder = key == nil ? folder : BackupFolder(store.snapshotPath(id))
    let own: BackupManifest.Node = BackupManifest.Node(
      name: node.cluster?.name ?? node.settings.nodeName, id: node.cluster?.own ?? .none,
      version: PosthouseVersion.text)
    var manifest: BackupManifest = BackupManifest(
      taken: .zero, cluster: node.cluster?.clusterName ?? "", node: own.name, nodes: [own])
    manifest.recoveryKey = key
    try store.checkpoint(to: checkpoint.path, countsAsBackup: false) { path throws(Fault) in
      manifest.taken = try BackupFolder(path).announceManifest()
    }
    let report: AdminBackupProgress = AdminBackupProgress(
      recoveryKey: key?.bytes ?? [], unconfirmed: unconfirmed)
    let reserve: UInt64 = node.settings.diskMinFreeBytes
    WorkerThread.detach(named: "backup") { [manifest] in
      let size: Result<UInt64, Fault> = Result { () throws(Fault) in
        if key != nil {
          try Folder.make(folder.path)
          try requireSpace(for: checkpoint, in: folder, leaving: reserve, of: store)
        }
        return try complete(manifest, from: checkpoint, in: folder, of: store)
      }
      if size.fault != nil { folder.remove() }
      store.upkeep { store in
        if key != nil { store.removeSnapshot(id) }
        finish(size, report, store)
      }
    }
  }

  /// Encrypted files are no hard links, so on the data's file system they could take the space that the node needs.
  private func requireSpace(
    for checkpoint: BackupFolder, in folder: BackupFolder, leaving reserve: UInt64, of store: Store
  ) throws(Fault) {
    guard folder.sharesFileSystem(with: checkpoint) else { return }
    var bytes: UInt64 = 0
    for file in try checkpoint.checkpointFiles() { bytes += try checkpoint.size(of: file) }
    let free: UInt64 = UInt64(clamping: store.diskFree())
    guard free >= bytes, free - bytes >= reserve else {
      throw Fault(
        .diskFull,
        "an encrypted copy of \(bytes >> 20) MiB would leave the node less than disk.min_free: choose another disk"
      )
    }
  }

  /// Returns the first file that fails the store's own checksums. The backup is made all the same, as it can be salvaged.
  private func damagedFile(in checkpoint: BackupFolder) throws(Fault) -> String? {
    do throws(Fault) {
      try StoreInspection(path: checkpoint.path).run { _ in }
      return nil
    } catch {
      guard error.code == .damaged else { throw error }
      // The rest of the text could quote the store, and the manifest is not encrypted.
      return String(error.detail.prefix { $0 != " " })
    }
  }

  /// Encrypts the files if there is a key, writes the manifest, gives the folder its name, and returns the size of all files.
  private func complete(
    _ empty: BackupManifest, from checkpoint: BackupFolder, in folder: BackupFolder, of store: Store
  ) throws(Fault) -> UInt64 {
    var manifest: BackupManifest = empty
    var bytes: UInt64 = 0
    var shown: UInt64 = 0
    let copy: BackupFolder? = manifest.recoveryKey.map {
      BackupFolder(folder.path, encryptingTo: $0)
    }
    for file in try checkpoint.checkpointFiles() {
      let entry: BackupManifest.File = try checkpoint.digest(file, copyingTo: copy)
      manifest.files.append(entry)
      bytes += entry.bytes
      guard bytes - shown >= Self.progressBytes else { continue }
      shown = bytes
      store.upkeep { [bytes] _ in _ = send(AdminBackupProgress(bytes: bytes)) }
    }
    if copy != nil { manifest.damagedFile = try damagedFile(in: checkpoint) }
    // A later attempt may have removed the folder, which a write then has made again.
    for file in manifest.files { _ = try folder.size(of: file.path) }
    try folder.write(manifest)
    try folder.move(to: target)
    return bytes
  }

  private func finish(_ size: Result<UInt64, Fault>, _ report: AdminBackupProgress, _ store: Store)
  {
    guard case .success(let bytes) = size else { return done(size.fault) }
    // No cluster can be restored without its CA, so `posthouse check` goes on asking for a backup.
    if !lacksCA { store.noteBackup(path: target.path) }
    node.audit.record(
      AuditEntry(actor: actor, action: "backup.create", subject: request.directory, outcome: "done")
    )
    var last: AdminBackupProgress = report
    last.bytes = bytes
    last.done = true
    last.directory = request.directory
    last.lacksCa = lacksCA
    _ = send(last)
    done(nil)
  }
}
