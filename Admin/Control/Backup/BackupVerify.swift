internal import Backups
internal import Base
internal import Json
internal import Settings
internal import Store

enum BackupVerify: Command {
  static let form: CommandForm = CommandForm(
    "backup verify", "Check every file of a node's or a cluster's backup. No node is required.",
    arguments: [CommandArgument("DIR")],
    examples: ["posthouse backup verify /mnt/backups/2026-01-31"])

  static func run(_ call: Call) throws(Fault) {
    let path: String = call.word(0)
    let backups: [NodeBackup] = try NodeBackup.find(in: path, node: nil)
    for backup in backups {
      _ = try backup.checkFiles(call)
      try NodeBackup.inspect(backup.folder.path, as: backup.folder.path, call)
    }
    let manifest: BackupManifest? = backups.first?.manifest
    let names: [String] = backups.compactMap { $0.manifest?.node }
    let omitted: [BackupManifest.Node] = manifest?.nodes.filter { !$0.isIncluded } ?? []
    let taken: Instant? =
      if let manifest { manifest.taken } else { try BackupMark(in: path)?.taken }
    let verdict: String =
      manifest == nil
      ? "Intact by the database's checksums. Without a manifest, the files of keys cannot be fully checked."
      : "Intact: every file is as it was written."
    call.renderer.clearProgress()
    call.renderer.show(
      .record(
        [
          Field("Backup", path), Field("Cluster", Shown.orDash(manifest?.cluster ?? "")),
          Field("Nodes", Shown.list(names)),
          Field("As of", taken.map { Shown.exactTime($0.nanoseconds) } ?? "-"),
        ],
        .object([
          JsonMember("ok", .bool(true)), JsonMember("directory", .string(path)),
          JsonMember("manifest", .bool(manifest != nil)), JsonMember("nodes", .strings(names)),
          JsonMember("without", .strings(omitted.map(\.name))),
          JsonMember("taken", Shown.timeJson(taken?.nanoseconds ?? 0)),
        ]), name: path, notes: omitted.map(note(omitting:)) + [Note(verdict, .good)]))
  }

  static func note(omitting node: BackupManifest.Node) -> Note {
    Note(
      "The backup leaves out \(node.name), which owned no slot. After a restore, recover the metadata and forget that node."
    )
  }
}
