internal import Backups
internal import Base
internal import Digest
internal import FoundationEssentials
internal import Glibc
internal import Json
internal import Report
internal import Settings
internal import Store

/// Offline: copies a backup into an empty data directory. What is half copied stands in a directory of
/// its own and is moved in place at the end, so that a broken restore never looks like a database.
enum BackupRestore: Command {
  static let form = CommandForm(
    "backup restore",
    "Verify a node's backup, and restore it into an empty data directory. "
      + "The files belong to you, or to the owner of an empty directory that root restores into. A machine that has "
      + "only its own folder of a cluster's backup names that folder in --from.",
    options: [
      CommandOption("--from", value: "DIR", "The backup of a node or of a cluster."),
      CommandOption("--node", value: "NAME", "The node to restore from a cluster's backup."),
      CommandOption(
        "--host", value: "NODE=HOST", "A node's new address. Give the same list on all nodes.",
        repeats: true),
      BackupEncryption.keyOption,
      CommandOption("--start", "Start the node afterwards."),
      CommandOption(
        "--rejoin", "Leave out the certificates, so that the node can join its running cluster."),
      CommandOption("--allow-damage", "Skip the verification, to salvage a damaged backup."),
    ],
    examples: [
      "posthouse backup restore --from /mnt/backups/2026-01-31 --data /var/lib/posthouse",
      "posthouse backup restore --from /mnt/backup --node n1 --recovery-key-file recovery.key --data /var/lib/posthouse --start",
    ])

  static func run(_ call: Call) throws(Fault) {
    guard let source = call.parsed.value("--from"), let target = call.parsed.value("--data") else {
      throw Fault(.usage, "backup restore requires --from DIR and --data DIR")
    }
    let found: [NodeBackup] = try NodeBackup.find(
      in: source, node: call.parsed.value("--node"), allowsDamage: call.parsed.has("--allow-damage")
    )
    guard let backup = found.first, found.count == 1 else {
      let names: String = Shown.list(found.compactMap { $0.manifest?.node })
      throw Fault(.usage, "\(source) has the nodes \(names): choose one with --node")
    }
    let key: RecoveryKey? = try backup.requireKey(RecoveryKey.given(to: call))
    let identity: RestoredIdentity = try RestoredIdentity(call, of: backup)
    let mustJoin: Bool = backup.folder.has("cluster.toml") && !identity.hasCertificates
    let launcher: NodeLauncher? = call.parsed.has("--start") ? try NodeLauncher(call) : nil
    if launcher != nil, mustJoin {
      throw Fault(.usage, "the node will have no certificates: omit --start, and run cluster join")
    }
    try launcher?.requireStartable()
    let (bytes, taken): (UInt64, Instant) = try restore(backup, key, identity, to: target, call)
    let run: NodeLauncher.Run
    do throws(Fault) {
      run = try launcher?.start(until: .answering) ?? NodeLauncher.Run()
    } catch {
      throw Fault(error.code, "\(target) is restored, but \(error.detail)")
    }
    call.renderer.clearProgress()
    let since: String = Shown.exactTime(taken.nanoseconds)
    let fields: [Field] = [
      Field("Restored", target), Field("From", source), Field("Size", Shown.size(bytes)),
      Field("As of", since),
    ]
    let members: [JsonMember] = [
      JsonMember("data", .string(target)), JsonMember("from", .string(source)),
      JsonMember("bytes", .unsigned(bytes)), JsonMember("taken", Shown.timeJson(taken.nanoseconds)),
    ]
    var notes: [Note] = [
      Note("Channels go on behind all sequences they had; readers are notified of what is lost."),
      Note(
        "What was revoked, suspended, deleted or rotated since \(since) is good again: do it again. In a cluster "
          + "newer replicas may have it, and posthouse check says when they may not."),
      Note("Once the node runs, upload each tenant's last policy: posthouse policy push"),
    ]
    let omitted: [BackupManifest.Node] = backup.manifest?.nodes.filter { !$0.isIncluded } ?? []
    notes += BackupVerify.notes(omitting: omitted, call)
    if identity.hasCertificates {
      notes.append(
        Note(
          "The CA and the nodes' keys are the backup's: repeat any later node evict and tls replace-ca."
        ))
    }
    notes += run.notes + [nextStep(backup, mustJoin: mustJoin, data: Shown.shellWord(target), call)]
    call.renderer.show(
      .record(fields + run.fields, .object(members + run.members), name: target, notes: notes))
  }

  private static func nextStep(
    _ backup: NodeBackup, mustJoin: Bool, data: String, _ call: Call
  ) -> Note {
    if mustJoin {
      return Note(
        "The node has no certificates. Next: copy certificates/ from its old data directory; or run posthouse cluster "
          + "token --replace \(backup.manifest?.node ?? "NODE") on another node, and then posthouse cluster join here."
      )
    }
    if call.parsed.has("--allow-damage") {
      return Note(
        "The backup was not verified. Next: posthouse channel verify --data \(data)", .bad)
    }
    if backup.folder.has(NodeBackup.rosterFile), backup.manifest?.nodes.count ?? 0 > 1 {
      return Note(
        "The node links only to nodes of this backup (else use --rejoin). Once all run: posthouse check --wait 10m --data \(data)"
      )
    }
    return Note("Once the node runs: posthouse check --data \(data)")
  }

  /// Returns the backup's size and time. The copy is verified, not the source, which could change meanwhile.
  private static func restore(
    _ backup: NodeBackup, _ key: RecoveryKey?, _ identity: RestoredIdentity, to target: String,
    _ call: Call
  ) throws(Fault) -> (UInt64, Instant) {
    let source: String = backup.folder.path
    guard backup.folder.has("db/CURRENT") else {
      throw Fault(.damaged, "\(source)/db/CURRENT is missing")
    }
    let isNew: Bool = try StagingFolder.make(target)
    // The call removes the directory only if a failure has left it empty.
    defer { if isNew { unsafe rmdir(target) } }
    try requireEmpty(target, outside: source)
    let staging: StagingFolder = try StagingFolder(target + "/" + Store.restoreFolder)
    defer { staging.discard() }
    let verifies: Bool = !call.parsed.has("--allow-damage")
    var bytes: UInt64 = 0
    let folder: BackupFolder = BackupFolder(staging.path)
    if verifies { bytes = try backup.checkFiles(copyingTo: key == nil ? folder : nil, call) }
    if let key {
      bytes = try backup.decrypt(with: key, into: folder, salvages: !verifies, call)
    } else if !verifies || backup.manifest == nil {
      let skipped: Set<String> = BackupMark.notCopied.union(["LOCK"]).union(
        try DirectoryCopy.names(source).filter { $0.hasPrefix(Store.snapshotPrefix) })
      let copy: DirectoryCopy = DirectoryCopy(skipped: skipped) {
        call.renderer.progress("\(Shown.size($0)) copied")
      }
      bytes = try copy.copy(source, into: staging.path)
    }
    if verifies { try NodeBackup.inspect(staging.path, as: source, call) }
    try identity.install(in: staging.path)
    var marked: String = source
    if !verifies, (try? BackupMark(in: source)) == nil, let manifest = backup.manifest {
      try BackupMark(taken: manifest.taken).write(in: staging.path)
      marked = staging.path
    }
    let mark: BackupMark = try BackupMark.restoring(marked, at: Timestamp.now())
    try mark.write(in: staging.path)
    try audit(from: source, taken: mark.taken, in: staging.path)
    try staging.giveContent(toOwnerOf: target)
    try moveAll(from: staging.path, to: target)
    if isNew, unsafe access(target + "/..", R_OK) == 0 { try DirectoryCopy.sync(target + "/..") }
    return (bytes, mark.taken)
  }

  private static func audit(from source: String, taken: Instant, in directory: String) throws(Fault)
  {
    let log: AuditLog = try AuditLog(path: directory + "/audit.log") { sha256($0) }
    log.record(
      AuditEntry(
        actor: AuditActor.adding(user: getuid(), to: "operator"), action: "backup.restore",
        subject: source, outcome: "done", values: [.text("taken", Timestamp.text(taken))]))
    log.stop()
  }

  private static func requireEmpty(_ target: String, outside source: String) throws(Fault) {
    let paths: [String] = [source, target].map { URL(filePath: $0).resolvingSymlinksInPath().path }
    if paths[1].hasPrefix(paths[0] + "/") {
      throw Fault(.usage, "\(target) is inside the backup: choose another directory")
    }
    // An interrupted restore leaves its folder, and a node that then refuses to start leaves its lock.
    var names: [String] = try DirectoryCopy.names(target).filter { $0 != "lost+found" }
    if names.contains(Store.restoreFolder) {
      names.removeAll { $0 == Store.restoreFolder || $0 == "LOCK" }
    }
    if let first = names.first {
      throw Fault(
        .conflict,
        "\(target) is not empty (it holds \(first)); a restore never overwrites, so move its content aside"
      )
    }
  }

  /// The database goes last: without `db` there is nothing a node would open.
  private static func moveAll(from staging: String, to target: String) throws(Fault) {
    let names = try DirectoryCopy.names(staging)
    for name in names.filter({ $0 != "db" }) + names.filter({ $0 == "db" }) {
      if name == "db" { try DirectoryCopy.sync(target) }
      guard unsafe rename(staging + "/" + name, target + "/" + name) == 0 else {
        throw DirectoryCopy.fault("cannot move \(name) into \(target)")
      }
    }
    unsafe rmdir(staging)
    try DirectoryCopy.sync(target)
  }
}
