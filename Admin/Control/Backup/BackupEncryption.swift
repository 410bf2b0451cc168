internal import Backups
internal import Base
internal import Json
internal import Settings

/// The commands tell in the same words whether a backup is encrypted.
struct BackupEncryption {
  static let keyOption: CommandOption = CommandOption(
    "--recovery-key-file", value: "FILE", "The key that the backup is encrypted to.")

  /// The key is nil for a backup that is not encrypted.
  let key: RecoveryKey.Public?

  var field: Field { Field("Recovery key", key?.fingerprint ?? "none") }
  var member: JsonMember {
    JsonMember("recovery_key", key.map { .string($0.fingerprint) } ?? .null)
  }

  /// Returns the warnings about a new backup. The nodes in `unconfirmed` may have a newer key.
  func warn(hasCA: Bool, unconfirmed: [String] = [], _ call: Call) -> [Note] {
    var texts: [String] = []
    if key == nil {
      texts.append(
        "The backup is not encrypted: whoever reads it has the stored data, and can sign admin tokens"
          + (hasCA ? " and nodes' certificates" : "") + " for the running cluster.")
      texts.append("Keep it private. To encrypt later backups: posthouse backup create-key FILE")
    }
    if !unconfirmed.isEmpty {
      texts.append("Cannot tell whether \(Shown.list(unconfirmed)) has a newer recovery key.")
    }
    return call.renderer.warnings(texts)
  }
}

extension RecoveryKey {
  /// The limit leaves space for UTF-16 and blanks.
  private static let fileBytes: Int = 4_096

  init(file path: String) throws(Fault) {
    let saved: [UInt8] = try SecretInput.bytes(path, limit: Self.fileBytes)
    guard saved.count <= Self.fileBytes else {
      throw Fault(.usage, "\(path) has no recovery key: the file is too large")
    }
    try self.init(saved: saved, from: path)
  }

  /// Reads the key that the command line names, if any.
  static func given(to call: Call) throws(Fault) -> RecoveryKey? {
    guard let path = call.parsed.value("--recovery-key-file") else { return nil }
    try SecretInput.refuseSecrets(in: call.parsed)
    return try RecoveryKey(file: path)
  }
}
