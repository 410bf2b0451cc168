internal import Backups
internal import Base
internal import Json
internal import Settings
internal import Store

enum BackupVerify: Command {
  static let form: CommandForm = CommandForm(
    "backup verify",
    "Check every file of a node's or a cluster's backup. No node is required. A copy of a data directory must be writable.",
    arguments: [CommandArgument("DIR")], options: [BackupEncryption.keyOption],
    examples: ["posthouse backup verify /mnt/backups/2026-01-31"])

  static func run(_ call: Call) throws(Fault) {
    let path: String = call.word(0)
    let backups: [NodeBackup] = try NodeBackup.find(in: path, node: nil)
    let given: RecoveryKey? = try RecoveryKey.given(to: call)
    for backup in backups {
      let key: RecoveryKey? = given == nil ? nil : try backup.requireKey(given)
      _ = try backup.checkFiles(call)
      if let file = backup.manifest?.damagedFile {
        throw Fault(
          .damaged, "\(backup.folder.path)/\(file) was already damaged on the node's disk")
      }
      if let key {
        _ = try backup.decrypt(with: key, into: nil, call)
      } else if backup.manifest?.recoveryKey == nil {
        try NodeBackup.inspect(backup.folder.path, as: backup.folder.path, call)
      }
    }
    let encryption: BackupEncryption = BackupEncryption(key: backups.first?.recoveryKey)
    let manifest: BackupManifest? = backups.first?.manifest
    let names: [String] = backups.compactMap { $0.manifest?.node }
    let omitted: [BackupManifest.Node] = manifest?.nodes.filter { !$0.isIncluded } ?? []
    let taken: Instant? =
      if let manifest { manifest.taken } else { try BackupMark(in: path)?.taken }
    let verdict: String =
      manifest == nil
      ? "Intact by the database's checksums. Without a manifest, the files of keys cannot be fully checked."
      : "Intact: every file is as it was written."
    var notes: [Note] = Self.notes(omitting: omitted, call) + [Note(verdict, .good)]
    if encryption.key != nil {
      notes.append(
        given == nil
          ? Note("To test your recovery key too, add --recovery-key-file FILE.")
          : Note("The recovery key decrypts every file.", .good))
    } else if given != nil {
      notes.append(Note("The backup is not encrypted, so your key was not tested.", .bad))
    }
    call.renderer.clearProgress()
    call.renderer.show(
      .record(
        [
          Field("Backup", path), Field("Cluster", Shown.orDash(manifest?.cluster ?? "")),
          Field("Nodes", Shown.list(names)),
          Field("As of", taken.map { Shown.exactTime($0.nanoseconds) } ?? "-"), encryption.field,
        ],
        .object([
          JsonMember("ok", .bool(true)), JsonMember("directory", .string(path)),
          JsonMember("manifest", .bool(manifest != nil)), JsonMember("nodes", .strings(names)),
          JsonMember("without", .strings(omitted.map(\.name))),
          JsonMember("taken", Shown.timeJson(taken?.nanoseconds ?? 0)), encryption.member,
        ]), name: path, notes: notes))
  }

  static func notes(omitting nodes: [BackupManifest.Node], _ call: Call) -> [Note] {
    let losses: [String] = nodes.filter { $0.lostSlots > 0 }.map {
      "The backup may lack the data of \($0.lostSlots) slots that \($0.name) still owned, such as whole bound tenants. "
        + "Keep an earlier backup too."
    }
    let omissions: [Note] = nodes.map {
      Note(
        "The backup leaves out \($0.name), and what no other node had, such as the lanes of a region that was down. "
          + "After a restore, recover the metadata, and replace or forget that node.")
    }
    return omissions + call.renderer.warnings(losses)
  }
}
