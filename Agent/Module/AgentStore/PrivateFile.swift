internal import Base
internal import BaseCrypto
internal import Json
internal import MLSCrypto
internal import ModuleHost

/// A small file of the host that only its owner can read. It is replaced as a whole, and is on disk before the call returns.
enum PrivateFile {
  /// Returns nil when there is no such file. Refuses a file that others can read, and one over `limit` bytes.
  static func read(_ path: String, limit: Int) throws(Fault) -> [UInt8]? {
    let bytes: [UInt8]
    do throws(HostFailure) {
      bytes = try HostQuestion.ask("read_file", path: path, [("limit", .integer(Int64(limit) + 1))])
    } catch {
      if error.code == "ENOENT" { return nil }
      throw fault("open", path, error)
    }
    do throws(HostFailure) {
      try HostQuestion.ask("make_private", path: path)
    } catch {
      guard error.code == "EPERM" else { throw fault("examine", path, error) }
      throw Fault(.internal, "\(path) can be read by others; run: chmod 600 \(path)")
    }
    guard bytes.count <= limit else {
      throw Fault(.damaged, "\(path) has more than \(limit) bytes")
    }
    return bytes
  }

  static func write(_ path: String, _ secret: Secret) throws(Fault) {
    let beside = path + ".new"
    _ = try? HostQuestion.ask("remove", path: beside)
    do throws(HostFailure) {
      // Windows renames no open file.
      let file = try HostFile(opening: beside)
      defer { file.close() }
      try file.write(secret.readable(0..<secret.count), at: 0)
      try file.sync()
    } catch {
      _ = try? HostQuestion.ask("remove", path: beside)
      throw fault("write", beside, error)
    }
    do throws(HostFailure) {
      try HostQuestion.ask("rename", path: beside, [("to", .string(path))])
      try HostFile.syncDirectory(of: path)
    } catch {
      throw fault("replace", path, error)
    }
  }

  private static func fault(_ act: String, _ path: String, _ failure: HostFailure) -> Fault {
    let text = "cannot \(act) \(path): \(failure.text)"
    switch failure.code {
    case "ENOSPC", "EDQUOT": return Fault(.diskFull, text)
    case "EROFS": return Fault(.internal, text, reason: .readOnlyFileSystem)
    case "EMFILE", "ENFILE": return Fault(.internal, text, reason: .tooManyOpenFiles)
    default: return Fault(.internal, text)
    }
  }
}
