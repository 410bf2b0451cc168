internal import Backups
internal import Base
internal import DiskFiles
internal import Glibc
internal import Json
internal import Store

/// A node's backup is a directory of `backup create`, a part of a cluster's backup, or a copy of a data directory.
struct NodeBackup {
  static let rosterFile: String = "certificates/roster"
  static let keyFile: String = "certificates/node.key"

  let folder: BackupFolder
  /// Versions before 0.4.0 wrote no manifest.
  let manifest: BackupManifest?

  /// The backup is encrypted to this key, if any.
  var recoveryKey: RecoveryKey.Public? { manifest?.recoveryKey ?? folder.encryptedTo }

  /// Returns the backups in a directory: that of the named node, or else all. `allowsDamage` accepts any manifest's loss.
  static func find(
    in path: String, node: String?, allowsDamage: Bool = false
  ) throws(Fault) -> [NodeBackup] {
    let top: BackupFolder = BackupFolder(path)
    let manifest: BackupManifest? = allowsDamage ? try? top.manifest() : try top.manifest()
    guard let manifest else {
      try requireData(in: top, allowsDamage: allowsDamage)
      return [NodeBackup(folder: top, manifest: nil)]
    }
    let nodes: [BackupManifest.Node] = manifest.nodes.filter(\.isIncluded)
    let names: [String] = manifest.node.map { [$0] } ?? nodes.map(\.name)
    if let node, !names.contains(node) {
      throw Fault(.notFound, "\(path) has no backup of \(node), only of \(Shown.list(names))")
    }
    if manifest.node != nil { return [NodeBackup(folder: top, manifest: manifest)] }
    return try nodes.filter { node == nil || $0.name == node }.map { one throws(Fault) in
      let part: BackupFolder = BackupFolder(path + "/" + one.folder)
      if allowsDamage { return NodeBackup(folder: part, manifest: try? part.manifest()) }
      let name: String = one.folder + "/" + BackupMark.manifestName
      guard let entry = manifest.files.first(where: { $0.path == name }) else {
        throw Fault(.damaged, "\(path)/\(BackupMark.manifestName) does not list \(name)")
      }
      try top.check(entry)
      return NodeBackup(folder: part, manifest: try part.manifest())
    }
  }

  /// Throws unless a directory without a manifest has a database, and never had a manifest.
  private static func requireData(in top: BackupFolder, allowsDamage: Bool) throws(Fault) {
    if unsafe access(top.path, R_OK | X_OK) != 0, errno == EACCES {
      throw Fault(.forbidden, "only its owner may read \(top.path)")
    }
    let lost: String = "\(top.path)/\(BackupMark.manifestName) is missing"
    if top.has("db") || top.has(BackupMark.fileName) {
      if !allowsDamage, try BackupMark(in: top.path)?.hasManifest == true {
        throw Fault(.damaged, lost)
      }
      return
    }
    let parts: [String] = listDirectory(top.path).filter { top.has($0 + "/" + BackupMark.fileName) }
    guard let part = parts.min() else {
      throw Fault(.notFound, "\(top.path) is no backup: it holds no database (db/CURRENT)")
    }
    throw Fault(.damaged, "\(lost); you can name one node's backup, such as \(top.path)/\(part)")
  }

  /// Compares each file with the manifest, and returns the size of all.
  func checkFiles(copyingTo copy: BackupFolder? = nil, _ call: Call) throws(Fault) -> UInt64 {
    guard let manifest else {
      try checkSmallFiles()
      return 0
    }
    let total: String = Shown.size(manifest.files.reduce(0) { $0 &+ $1.bytes })
    var bytes: UInt64 = 0
    for file in manifest.files {
      try folder.check(file, copyingTo: copy) { count in
        bytes += UInt64(count)
        call.renderer.progress("\(manifest.node ?? ""): \(Shown.size(bytes)) of \(total) read")
      }
    }
    return bytes
  }

  /// Returns the key that decrypts the backup; nil if it is not encrypted. Throws if `given` is not that key.
  func requireKey(_ given: RecoveryKey?) throws(Fault) -> RecoveryKey? {
    guard let required = recoveryKey else { return nil }
    let fact: String = "\(folder.path) is encrypted to the recovery key \(required.fingerprint)"
    guard let given else { throw Fault(.usage, "\(fact): add --recovery-key-file FILE") }
    guard given.publicHalf == required else {
      throw Fault(.usage, "\(fact), but the file has the key \(given.publicHalf.fingerprint)")
    }
    return given
  }

  /// Decrypts each file, and returns the size of all. `salvages` takes whatever files are left, however damaged.
  func decrypt(
    with key: RecoveryKey, into copy: BackupFolder?, salvages: Bool = false, _ call: Call
  ) throws(Fault) -> UInt64 {
    let listed: [String]? = salvages ? nil : manifest?.files.map(\.path)
    var total: UInt64 = 0
    var shown: UInt64 = 0
    for file in listed ?? folder.remainingFiles() {
      total += try folder.decrypt(file, with: key, into: copy, salvages: salvages) { count in
        shown += UInt64(count)
        call.renderer.progress("\(manifest?.node ?? ""): \(Shown.size(shown)) decrypted")
      }
    }
    return total
  }

  /// These files have no checksum, so only their form can be checked.
  private func checkSmallFiles() throws(Fault) {
    let forms: [(file: String, isValid: ([UInt8]) -> Bool)] = [
      (BackupMark.fileName, { $0.last == 0x0a }),
      ("signing-keys.json", { JsonValue(parsing: $0) != nil }),
    ]
    for (file, isValid) in forms where folder.has(file) || folder.has(BackupMark.fileName) {
      _ = try folder.size(of: file)
      guard isValid(try folder.read(file, at: 0, count: 1 << 20)) else {
        throw Fault(.damaged, "\(folder.path)/\(file) is damaged: it is cut short or malformed")
      }
    }
  }

  /// Checks a store by its own checksums, which also reveal damage from before the backup. Errors name files below `shown`.
  static func inspect(_ path: String, as shown: String, _ call: Call) throws(Fault) {
    do throws(Fault) {
      try StoreInspection(path: path).run { call.renderer.progress("verifying \($0)") }
    } catch {
      guard error.code == .damaged else { throw error }
      // RocksDB also looks for a missing table under LevelDB's name, and reports that one.
      let words: [Substring] = error.detail.split { $0 == "/" || $0 == ":" }
      let table: Substring? = words.first { $0.hasSuffix(".ldb") }?.dropLast(4)
      let reason: String = table.map { "db/\($0).sst is missing" } ?? error.detail
      throw Fault(.damaged, "\(shown)/\(reason)")
    }
  }
}
