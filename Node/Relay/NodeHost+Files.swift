public import Base
import BaseCrypto
import DiskFiles
import Glibc
import NodeCore
import RegistryHost
public import Settings

extension NodeHost {
  /// Throws if this user could not open the files that a start opens in and beside an existing data directory. The database's
  /// content is not read, so another process may be using the directory.
  public static func checkFiles(_ settings: NodeSettings) throws(Fault) {
    let data: String = settings.data
    try require(R_OK | W_OK | X_OK, of: data)
    try require(R_OK, of: data + "/db/CURRENT")
    for folder in ["db", "log", "runs"].map({ data + "/" + $0 }) {
      try require(R_OK | W_OK | X_OK, of: folder, mayBeMissing: true)
      for name in listDirectory(folder) {
        try require(R_OK, of: folder + "/" + name, mayBeMissing: true)
      }
    }
    for name in ["LOCK", "HEADMARK", "SYNCMARK", "audit.log", "etcd"] {
      try require(R_OK | W_OK, of: data + "/" + name, mayBeMissing: true)
    }
    _ = try BackupMark(in: data)
    _ = try SigningKeys.load(path: data + "/" + SigningKeys.fileName)
    if settings.p2p != nil { try PeerRelay.checkKey(in: data) }
    if case .file(let path) = settings.accessLog {
      let folder: String = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
      let isNew: Bool = fileIdentity(path) == nil
      try require(W_OK | (isNew ? X_OK : R_OK), of: isNew ? folder : path)
    }
  }

  private static func require(_ mode: Int32, of path: String, mayBeMissing: Bool = false)
    throws(Fault)
  {
    if unsafe access(path, mode) == 0 || mayBeMissing && errno == ENOENT { return }
    throw systemFault(mode & W_OK == 0 ? "read" : "write to", path)
  }
}
