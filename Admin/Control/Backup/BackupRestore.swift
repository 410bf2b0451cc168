internal import Base
internal import BaseCrypto
internal import Digest
internal import Glibc
internal import Json
internal import Report
internal import Settings
internal import Store

/// Offline: copies a backup into an empty data directory. What is half copied stands in a directory of
/// its own and is moved in place at the end, so that a broken restore never looks like a database.
enum BackupRestore: Command {
  static let form = CommandForm(
    "backup restore", "Restore a backup into an empty data directory. Then start posthoused on it.",
    options: [CommandOption("--from", value: "DIR", "The backup.")],
    examples: ["posthouse backup restore --from /var/backups/posthouse-1 --data /var/lib/posthouse"]
  )

  static func run(_ call: Call) throws(Fault) {
    guard let source = call.parsed.value("--from"), let target = call.parsed.value("--data") else {
      throw Fault(.usage, "backup restore requires --from DIR and --data DIR")
    }
    guard unsafe access(source + "/db/CURRENT", F_OK) == 0 else {
      throw Fault(.notFound, "\(source) is no backup: it holds no database (db/CURRENT)")
    }
    try prepare(target)
    let mark = try BackupMark.restoring(source, at: Timestamp.now())
    let skipped = BackupMark.notCopied.union(["LOCK", "admin.sock"])
    let copy = DirectoryCopy(skipped: skipped) { bytes in
      call.renderer.progress("\(Shown.size(bytes)) copied")
    }
    let staging = target + "/.restore"
    let bytes: UInt64
    do throws(Fault) {
      bytes = try copy.copy(source, to: staging)
      try mark.write(in: staging)
      try audit(from: source, taken: mark.taken, in: staging)
      try moveAll(from: staging, to: target)
    } catch {
      DirectoryCopy.remove(staging)
      throw error
    }
    call.renderer.clearProgress()
    let since = Shown.exactTime(mark.taken.nanoseconds)
    call.renderer.show(
      .record(
        [
          Field("Restored", target), Field("From", source), Field("Size", Shown.size(bytes)),
          Field("As of", since),
        ],
        .object([
          JsonMember("data", .string(target)), JsonMember("from", .string(source)),
          JsonMember("bytes", .unsigned(bytes)),
          JsonMember("taken", Shown.timeJson(mark.taken.nanoseconds)),
        ]), name: target,
        notes: [
          Note(
            "Channels go on behind all sequences they had; readers are notified of what is lost."),
          Note(
            "What was revoked, suspended, deleted or rotated since \(since) is good again: do it again. In a cluster "
              + "newer replicas may have it, and posthouse check says when they may not."),
          Note("Once the node runs, upload each tenant's last policy: posthouse policy push"),
          Note("Next: posthouse channel verify --data \(target)"),
        ]))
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

  /// Makes the directory or finds it empty.
  private static func prepare(_ target: String) throws(Fault) {
    if unsafe mkdir(target, 0o700) == 0 { return }
    guard errno == EEXIST else {
      let fault = DirectoryCopy.fault("cannot make \(target)")
      guard let missing = Folder.missing(above: target) else { throw fault }
      throw Fault(
        .notFound,
        "\(target): the directory \(missing) above it does not exist; make it, or mount its disk")
    }
    var names = try DirectoryCopy.names(target)
    if names == [".restore"] {
      // An interrupted restore left this folder.
      DirectoryCopy.remove(target + "/.restore")
      names = []
    }
    names.removeAll { $0 == "lost+found" }
    if let first = names.first {
      throw Fault(
        .conflict, "\(target) is not empty (it holds \(first)); a restore never overwrites")
    }
  }

  /// The database goes last: without `db` there is nothing a node would open.
  private static func moveAll(from staging: String, to target: String) throws(Fault) {
    let names = try DirectoryCopy.names(staging)
    for name in names.filter({ $0 != "db" }) + names.filter({ $0 == "db" }) {
      guard unsafe rename(staging + "/" + name, target + "/" + name) == 0 else {
        throw DirectoryCopy.fault("cannot move \(name) into \(target)")
      }
    }
    unsafe rmdir(staging)
    try DirectoryCopy.sync(target)
  }
}
