public import Base
internal import DiskFiles
internal import Glibc

/// A file that marks a data directory as a backup, and says as of when. Every checkpoint has one, so a copy made by hand has it
/// too; the first node that starts on the copy reads the mark, keeps its content in the store, and removes the file.
///
/// A text file, a line each: `posthouse backup 1`, `taken NS`, and after `backup restore` `restored NS` and `step N`. NS:
/// nanoseconds since 1970.
public struct BackupMark: Sendable, Equatable {
  public static let fileName = "BACKUP"
  public static let manifestName: String = "manifest.json"
  /// Beside the backup: the largest step that a restore of it has had.
  static let countName = "RESTORES"
  private static let title = "posthouse backup 1"

  /// The time of the backup: no write that was acknowledged before it is missing.
  public var taken: Instant
  public var restored: Instant?
  /// How many multiples of `Limits.lossStride` the channels go on behind the last sequence in the backup: more each time it is
  /// restored. 0: not said.
  public var step: UInt64 = 0
  /// The line `manifest 1` says that a manifest belongs to the backup.
  public var hasManifest: Bool = false

  public init(taken: Instant, restored: Instant? = nil, step: UInt64 = 0) {
    self.taken = taken
    self.restored = restored
    self.step = step
  }

  /// The step to take when earlier restores of this backup are not known: one more for every ten minutes since it was taken, so
  /// that a later restore has a larger one.
  public func step(at wall: Instant) -> UInt64 {
    let minutes = max(0, (wall - taken).nanoseconds / 60_000_000_000)
    return max(step, 1 + UInt64(minutes) / Limits.restoreStepMinutes)
  }

  // MARK: the file

  /// nil: the directory is no backup's. Throws when the mark cannot be read.
  public init?(in directory: String) throws(Fault) {
    let path = directory + "/" + Self.fileName
    guard let bytes = try readWhole(path, limit: 4_096) else { return nil }
    let lines = String(decoding: bytes, as: UTF8.self).split(separator: "\n")
    var found: [Substring: Int64] = [:]
    for line in lines.dropFirst() {
      let words = line.split(separator: " ")
      if words.count == 2, let number = Int64(words[1]) { found[words[0]] = number }
    }
    guard lines.first.map(String.init) == Self.title, let taken = found["taken"] else {
      throw Fault(
        .damaged,
        "\(path) cannot be read: it says of when a backup is. Restore the backup again with posthouse backup restore"
      )
    }
    self.taken = Instant(nanoseconds: taken)
    restored = found["restored"].map { Instant(nanoseconds: $0) }
    step = UInt64(clamping: found["step"] ?? 0)
    hasManifest = found["manifest"] != nil
  }

  /// Writes the mark and syncs it; replaces an earlier one.
  public func write(in directory: String) throws(Fault) {
    var text = "\(Self.title)\ntaken \(taken.nanoseconds)\n"
    if let restored { text += "restored \(restored.nanoseconds)\nstep \(step)\n" }
    if hasManifest { text += "manifest 1\n" }
    try Self.replace(directory, Self.fileName, text)
  }

  /// Removes the manifest of a backup that is opened as a store, because its files are about to change.
  static func dropManifest(in directory: String) throws(Fault) {
    if var mark = try? BackupMark(in: directory), mark.hasManifest {
      mark.hasManifest = false
      try mark.write(in: directory)
    }
    unlink(directory + "/" + manifestName)
  }

  /// Removes the mark, once its content is kept in the store.
  public static func remove(from directory: String) throws(Fault) {
    let path = directory + "/" + fileName
    guard unlink(path) == 0 || errno == ENOENT else { throw systemFault("remove", path) }
    try syncDirectory(directory)
  }

  private static func replace(
    _ directory: String, _ name: String, _ text: String
  ) throws(Fault) {
    let path = directory + "/" + name
    let beside = directory + "/." + name + ".new"
    unlink(beside)
    try writeWhole(beside, Array(text.utf8))
    guard rename(beside, path) == 0 else {
      let fault = systemFault("replace", path)
      unlink(beside)
      throw fault
    }
    try syncDirectory(directory)
  }

  // MARK: restoring

  /// The mark that a copy of this backup gets, made now; the restore is counted beside the backup where that can be written.
  /// A backup without a mark was made by an older program: its files say about when.
  public static func restoring(_ backup: String, at wall: Instant) throws(Fault) -> BackupMark {
    var mark = try BackupMark(in: backup) ?? BackupMark(taken: oldestFile(of: backup) ?? wall)
    let counted = try readWhole(backup + "/" + countName, limit: 64)
    let last = counted.flatMap {
      UInt64(String(decoding: $0, as: UTF8.self).prefix { $0 != "\n" })
    }
    mark.restored = wall
    mark.hasManifest = false
    mark.step = max(mark.step(at: wall), (last ?? 0) + 1)
    // A backup that cannot be written is restored all the same: its age tells one restore from the next.
    try? replace(backup, countName, "\(mark.step)\n")
    return mark
  }

  /// Names that a restore leaves behind.
  public static let notCopied: Set<String> = [countName, manifestName]

  /// The oldest date of the files that every checkpoint makes anew; copying can only have made them look younger.
  private static func oldestFile(of backup: String) -> Instant? {
    ["/db/CURRENT", "/HEADMARK", "/SYNCMARK"].compactMap { name -> Instant? in
      var facts = stat()
      guard stat(backup + name, &facts) == 0 else { return nil }
      return Instant(
        nanoseconds: Int64(facts.st_mtim.tv_sec) * 1_000_000_000 + Int64(facts.st_mtim.tv_nsec))
    }.min()
  }
}
