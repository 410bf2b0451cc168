internal import AdminMessages
internal import Backups
internal import Base
internal import Json
internal import Settings

/// The file is written before the cluster hears of the key, so no backup is ever encrypted to a key that nobody has.
enum BackupCreateKey: Command {
  static let form: CommandForm = CommandForm(
    "backup create-key",
    "Create the recovery key that all later backups are encrypted to. If FILE already has a key, use that one. "
      + "So the command can be repeated, and it fails if somebody has replaced the cluster's key. Nodes that are down "
      + "get the key later.",
    arguments: [CommandArgument("FILE")],
    options: [
      CommandOption("--replace", "Replace the cluster's key. Earlier backups still require theirs.")
    ],
    examples: ["posthouse backup create-key recovery.key"])

  static func run(_ call: Call) throws(Fault) {
    try SecretInput.refuseSecrets(in: call.parsed)
    let path: String = call.word(0)
    if path == "-" { throw Fault(.usage, "FILE must be a file, not standard output") }
    let output: SecretOutput = try SecretOutput(path)
    let key: RecoveryKey = output.hasContent ? try RecoveryKey(file: path) : RecoveryKey()
    let replaces: Bool = call.parsed.has("--replace")
    let link: any AdminLink = try call.link()
    if link.isOffline { throw Fault(.unreachable, "the node is not running: start it first") }
    let present: RecoveryKey.Public? = RecoveryKey.Public(
      try ask(link, AdminSetRecoveryKeyRequest(), call).publicKey)
    if let present, present != key.publicHalf, !replaces {
      throw Fault(
        .conflict,
        "the cluster already has the recovery key \(present.fingerprint). If that key is lost or stolen, add --replace"
      )
    }
    if present == key.publicHalf, replaces {
      throw Fault(
        .conflict,
        "\(path) has the cluster's present key. To confirm it, omit --replace; to replace it, name a new file"
      )
    }
    if !output.hasContent { try output.write(key.text) }
    let answer: AdminSetRecoveryKeyResponse
    do throws(Fault) {
      answer = try ask(
        link, AdminSetRecoveryKeyRequest(publicKey: key.publicHalf.bytes, replace: replaces), call)
    } catch {
      throw Fault(error.code, "\(error). Keep \(path), and run the command again")
    }
    guard answer.publicKey == key.publicHalf.bytes else {
      throw Fault(.conflict, "another command has just set a different recovery key")
    }
    show(key.publicHalf, in: path, replacing: present, unconfirmed: answer.unconfirmed, call)
  }

  private static func ask(
    _ link: any AdminLink, _ request: AdminSetRecoveryKeyRequest, _ call: Call
  ) throws(Fault) -> AdminSetRecoveryKeyResponse {
    try link.call(AdminService.setRecoveryKey, request, timeout: try call.timeout())
  }

  private static func show(
    _ key: RecoveryKey.Public, in path: String, replacing former: RecoveryKey.Public?,
    unconfirmed: [String], _ call: Call
  ) {
    var notes: [Note] = [
      Note("Keep this file apart from the nodes and the backups. No backup restores without it.")
    ]
    if let former, former != key {
      notes.append(Note("Earlier backups still require the key \(former.fingerprint)."))
    } else if former == nil {
      notes.append(Note("Earlier backups are not encrypted: delete them once you have a new one."))
    }
    if !unconfirmed.isEmpty {
      let names: String = Shown.list(unconfirmed)
      notes.append(
        Note("Not confirmed by \(names). A node gets the key when it reaches the others.", .bad))
    }
    notes.append(Note("Next: \(call.again("posthouse cluster backup DIR"))"))
    call.renderer.show(
      .record(
        [Field("Recovery key", key.fingerprint), Field("File", path)],
        .object([
          JsonMember("recovery_key", .string(key.fingerprint)), JsonMember("file", .string(path)),
          JsonMember("unconfirmed", .strings(unconfirmed)),
        ]), name: key.fingerprint, notes: notes))
  }
}
