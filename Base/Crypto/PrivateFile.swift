public import Base
internal import CLibssl
internal import DiskFiles
internal import Glibc

/// Small files for the owner's eyes: mode 0600, replaced as a whole, on disk before the call returns.
public enum PrivateFile {
  /// Writes beside the file, syncs, renames over it, syncs the directory.
  public static func write(_ path: String, _ bytes: [UInt8]) throws(Fault) {
    let beside = try prepare(path, bytes)
    guard rename(beside, path) == 0 else { throw systemFault("replace", path) }
    try syncDirectory(of: path)
  }

  /// Files that belong together: none is replaced before all are on disk, so that a full one leaves the old ones.
  public static func write(_ files: [(path: String, content: Secret)]) throws(Fault) {
    var ready: [String] = []
    do throws(Fault) {
      for file in files {
        var bytes = file.content.withUnsafeBytes { [UInt8]($0) }
        defer { OPENSSL_cleanse(&bytes, bytes.count) }
        ready.append(try prepare(file.path, bytes))
      }
    } catch {
      for path in ready { unlink(path) }
      throw error
    }
    for (beside, file) in zip(ready, files) {
      guard rename(beside, file.path) == 0 else { throw systemFault("replace", file.path) }
    }
    for file in files { try syncDirectory(of: file.path) }
  }

  /// The file's content under another name, on disk.
  private static func prepare(_ path: String, _ bytes: [UInt8]) throws(Fault) -> String {
    let beside = path + ".new"
    unlink(beside)
    do throws(Fault) {
      try writeWhole(beside, bytes)
    } catch {
      unlink(beside)
      throw error
    }
    return beside
  }

  /// The same for a secret, which must not stay in memory: the copy that is written is wiped.
  public static func write(_ path: String, _ secret: Secret) throws(Fault) {
    var bytes = secret.withUnsafeBytes { [UInt8]($0) }
    defer { OPENSSL_cleanse(&bytes, bytes.count) }
    try write(path, bytes)
  }

  /// nil when there is no such file. Refuses a file that others can read, and one over `limit` bytes.
  public static func read(_ path: String, limit: Int) throws(Fault) -> [UInt8]? {
    try readWhole(path, limit: limit, isPrivate: true)
  }

  static func syncDirectory(of path: String) throws(Fault) {
    let cut = path.lastIndex(of: "/")
    let directory = cut.map { $0 == path.startIndex ? "/" : String(path[..<$0]) } ?? "."
    try DiskFiles.syncDirectory(directory)
  }
}
