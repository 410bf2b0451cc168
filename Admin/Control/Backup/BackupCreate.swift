internal import AdminMessages
internal import Backups
internal import Base
internal import Glibc
internal import Json
internal import Settings

enum BackupCreate: Command {
  static let form = CommandForm(
    "backup create",
    "Back up one node, also a stopped one. DIR is a new directory on the node's machine. `cluster backup` saves all nodes.",
    arguments: [CommandArgument("DIR")],
    examples: ["posthouse backup create /var/backups/posthouse-1"])

  static func run(_ call: Call) throws(Fault) {
    let directory = try absolute(call.word(0))
    var last = AdminBackupProgress()
    try call.link().stream(
      AdminService.createBackup, AdminCreateBackupRequest(directory: directory),
      of: AdminBackupProgress.self
    ) { progress throws(Fault) in
      last = progress
      if !progress.done { call.renderer.progress("\(Shown.size(progress.bytes)) copied") }
      return true
    }
    call.renderer.clearProgress()
    guard last.done else {
      throw Fault(.unavailable, "the node closed the stream before the backup was complete")
    }
    let encryption: BackupEncryption = BackupEncryption(key: RecoveryKey.Public(last.recoveryKey))
    let keyOption: String = encryption.key == nil ? "" : " --recovery-key-file FILE"
    var notes: [Note] = [
      Note(
        "To use it: posthouse backup restore --from \(last.directory) --data NEW_DIR\(keyOption)")
    ]
    if last.lacksCa {
      notes.append(Note("Only posthouse cluster backup also saves the cluster's CA."))
    }
    notes += encryption.warn(hasCA: false, unconfirmed: last.unconfirmed, call)
    call.renderer.show(
      .record(
        [Field("Backup", last.directory), encryption.field],
        .object([
          JsonMember("directory", .string(last.directory)),
          JsonMember("bytes", .unsigned(last.bytes)), encryption.member,
        ]), name: last.directory, notes: notes))
  }

  /// The node has another working directory than the one who types.
  static func absolute(_ path: String) throws(Fault) -> String {
    if path.hasPrefix("/") { return path }
    var buffer = [CChar](repeating: 0, count: Int(PATH_MAX))
    guard unsafe getcwd(&buffer, buffer.count) != nil else {
      throw Fault(.internal, "the working directory has no name; give an absolute path")
    }
    let here = String(
      decoding: buffer.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    return here + "/" + path
  }
}
