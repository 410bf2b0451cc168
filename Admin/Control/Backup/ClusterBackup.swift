internal import Backups
internal import Base
internal import BaseCrypto
internal import Glibc
internal import Json
internal import ManagedTls
internal import Settings
internal import Store

enum ClusterBackup: Command {
  static let form: CommandForm = CommandForm(
    "cluster backup",
    "Back up every node while it serves. DIR is a new directory on this machine. "
      + "An admin token must not be read-only. An interrupted command leaves DIR.unfinished-*, until you use that "
      + "name again. Until its files are downloaded, a node cannot free their disk space.",
    arguments: [CommandArgument("DIR")],
    options: [
      CommandOption(
        "--without", value: "NODE", "Leave out a node whose slots have failed over.", repeats: true),
      CommandOption("--allow-loss", "Leave it out even if some slots cannot fail over."),
    ],
    examples: ["posthouse cluster backup /mnt/backups/2026-01-31"])

  static func run(_ call: Call) throws(Fault) {
    var target: String = try BackupCreate.absolute(call.word(0))
    while target.count > 1, target.hasSuffix("/") { target.removeLast() }
    guard unsafe access(target, F_OK) != 0 else {
      throw Fault(.conflict, "\(target) exists already")
    }
    let download: BackupDownload = try BackupDownload(call)
    let staging: StagingFolder = try StagingFolder(target + ".unfinished-download")
    defer { staging.discard() }
    defer { download.releaseAll() }
    try download.takeSnapshots(without: call.parsed.values("--without"))
    try fill(BackupFolder(staging.path), from: download)
    // The nodes have checked the snapshots that are encrypted here.
    for part in download.parts where download.recoveryKey == nil {
      do throws(Fault) {
        try NodeBackup.inspect(staging.path + "/" + part.node.folder, as: part.node.name, call)
      } catch {
        guard error.code == .damaged else { throw error }
        throw Fault(.damaged, "no backup was made: \(error.detail). Run posthouse channel verify")
      }
    }
    try staging.rename(to: target)
    show(download, in: target, unaware: download.confirm(in: target), call)
  }

  private static func fill(_ top: BackupFolder, from download: BackupDownload) throws(Fault) {
    let trust: (roster: KeyRoster, keys: [NodeID: Secret])? = try download.roster()?.forRestore()
    var whole: BackupManifest = BackupManifest(
      taken: download.taken, cluster: download.cluster, node: nil,
      nodes: download.parts.map(\.node) + download.omitted)
    whole.recoveryKey = download.recoveryKey
    for part in download.parts {
      let folder: BackupFolder = BackupFolder(
        top.path + "/" + part.node.folder, encryptingTo: download.recoveryKey)
      try Folder.make(folder.path)
      var own: BackupManifest = whole
      own.node = part.node.name
      own.files = try download.fetch(part, into: folder)
      if let trust {
        guard folder.has("cluster.toml") else {
          throw Fault(.damaged, "no backup was made: \(part.node.name) has lost its cluster.toml")
        }
        guard let key = trust.keys[part.node.id] else {
          throw Fault(.conflict, "no backup was made: \(part.node.name) was evicted meanwhile")
        }
        own.files.append(try folder.write(NodeBackup.rosterFile, bytes: trust.roster.encoded))
        own.files.append(try folder.write(NodeBackup.keyFile, secret: key))
      }
      try folder.write(own)
      whole.files.append(try top.digest(part.node.folder + "/" + BackupMark.manifestName))
    }
    try top.write(whole)
  }

  private static func show(
    _ download: BackupDownload, in target: String, unaware: [String], _ call: Call
  ) {
    let names: [String] = download.parts.map(\.node.name)
    var notes: [Note] = BackupVerify.notes(omitting: download.omitted, call)
    notes += unaware.map { Note("\($0) did not record the backup, so posthouse check may warn.") }
    if !download.cluster.isEmpty, download.parts.allSatisfy(\.roster.isEmpty) {
      notes.append(Note("Your certificates and configuration files are not in the backup."))
    }
    call.renderer.clearProgress()
    let encryption: BackupEncryption = BackupEncryption(key: download.recoveryKey)
    notes.append(Note("Keep the backup off the nodes' disks."))
    notes += encryption.warn(hasCA: download.parts.contains { !$0.roster.isEmpty }, call)
    call.renderer.show(
      .record(
        [
          Field("Backup", target), Field("Nodes", Shown.list(names)),
          Field("Size", Shown.size(download.bytes)),
          Field("As of", Shown.exactTime(download.taken.nanoseconds)), encryption.field,
        ],
        .object([
          JsonMember("directory", .string(target)), JsonMember("nodes", .strings(names)),
          JsonMember("without", .strings(download.omitted.map(\.name))),
          JsonMember("bytes", .unsigned(download.bytes)),
          JsonMember("taken", Shown.timeJson(download.taken.nanoseconds)), encryption.member,
        ]), name: target, notes: notes))
  }
}
