import AdminMessages
import Backups
package import NodeCore

/// The table has the snapshots that operators are downloading from this node. Any thread may use it.
///
/// A snapshot is a folder of hard links, `.snapshot-ID` in the data directory. It is removed once it has been read, when its
/// lease ends (twice the command's `--timeout`, at most 10 minutes), and when the store closes or opens. The audit log gets
/// `backup.download` with the outcome `begun`, `done` or `expired`.
package final class BackupSnapshots: Sendable {
  private struct Snapshot: Sendable {
    let actor: String
    let lease: Interval
    var usedAt: Instant = Timestamp.monotonic()
    /// The result is nil until the checkpoint is complete.
    var files: Result<[AdminBackupFile], Fault>?
  }

  /// Each snapshot keeps deleted files on the disk, so a further one is refused.
  private static let maximumCount: Int = 4
  private static let leaseSeconds: ClosedRange<Int64> = 5...600
  private let snapshots: Lock<[UInt64: Snapshot]> = Lock([:])

  package init() {}

  /// Starts a checkpoint, unless the request is a repetition.
  func begin(_ request: AdminBackupStep, by actor: String, at node: NodeContext) throws(Fault) {
    let id: UInt64 = request.snapshot
    let seconds: Int64 = min(
      max(Int64(request.leaseSeconds), Self.leaseSeconds.lowerBound), Self.leaseSeconds.upperBound)
    let isNew: Result<Bool, Fault> = snapshots.withLock { all in
      if all[id] != nil { return .success(false) }
      guard all.count < Self.maximumCount else {
        return .failure(Fault(.conflict, "\(all.count) other backups are running: try again later"))
      }
      all[id] = Snapshot(actor: actor, lease: .seconds(seconds))
      return .success(true)
    }
    guard try isNew.get() else { return }
    Self.audit(id, by: actor, "begun", at: node)
    node.store.upkeep { [self] store in
      guard snapshots.withLock({ $0[id] != nil }) else { return }
      let files: Result<[AdminBackupFile], Fault> = Result { () throws(Fault) in
        let folder: BackupFolder = BackupFolder(store.snapshotPath(id))
        try store.checkpoint(to: folder.path, countsAsBackup: false)
        try folder.announceManifest()
        return try folder.checkpointFiles().map { file throws(Fault) in
          AdminBackupFile(path: file, bytes: try folder.size(of: file))
        }
      }
      guard request.encrypts, files.fault == nil else {
        return snapshots.withLock { $0[id]?.files = files }
      }
      // Failovers wait for this thread.
      WorkerThread.detach(named: "backup") { [self, path = store.snapshotPath(id)] in
        let damage: Fault? = Self.inspect(path)
        snapshots.withLock { $0[id]?.files = damage.map { .failure($0) } ?? files }
      }
    }
  }

  /// A command that encrypts writes no store that it could check itself.
  private static func inspect(_ path: String) -> Fault? {
    do throws(Fault) {
      try StoreInspection(path: path).run { _ in }
      return nil
    } catch {
      guard error.code == .damaged else { return error }
      return Fault(.damaged, "\(error.detail). Run posthouse channel verify")
    }
  }

  /// Renews a snapshot's lease, and returns its files. The list is empty until the checkpoint is complete.
  func renew(_ id: UInt64) throws(Fault) -> [AdminBackupFile] {
    let found: Snapshot? = snapshots.withLock { all in
      all[id]?.usedAt = Timestamp.monotonic()
      return all[id]
    }
    guard let found else {
      throw Fault(
        .conflict, "the snapshot is gone: the node has restarted, or the download stalled")
    }
    return try found.files?.get() ?? []
  }

  /// Removes a snapshot. The removal waits behind a checkpoint that is still running.
  @discardableResult
  func release(_ id: UInt64, at node: NodeContext) -> Bool {
    guard snapshots.withLock({ $0.removeValue(forKey: id) }) != nil else { return false }
    node.store.upkeep { $0.removeSnapshot(id) }
    return true
  }

  /// Removes the snapshots of commands that were killed.
  package func everySecond(at node: NodeContext) {
    for (id, snapshot) in snapshots.withLock({ $0 })
    where Timestamp.monotonic() - snapshot.usedAt > snapshot.lease && release(id, at: node) {
      Self.audit(id, by: snapshot.actor, "expired", at: node)
    }
  }

  static func audit(
    _ id: UInt64, by actor: String, _ outcome: String, at node: NodeContext,
    directory: String? = nil
  ) {
    node.audit.record(
      AuditEntry(
        actor: actor, action: "backup.download", subject: Text.hex(bigEndianBytes(id)),
        outcome: outcome, values: directory.map { [.text("directory", $0)] } ?? []))
  }
}
