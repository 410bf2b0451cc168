public import Base
import BaseCrypto
import ControlPlane
import DiskFiles
import NodeCore
import RegistryHost
public import Settings

extension NodeHost {
  /// Throws if this user could not open the files that a start opens in and beside an existing data directory. The database's
  /// content is not read, so another process may be using the directory.
  public static func checkFiles(_ settings: NodeSettings) throws(Fault) {
    let data: String = settings.data
    try FileAccess.require([.read, .write, .enter], of: data)
    // The running store may be writing these files, so only a second failure counts.
    if (try? checkMarks(settings)) == nil { try checkMarks(settings) }
    for folder in ["db", "log", "runs"].map({ data + "/" + $0 }) {
      try FileAccess.require([.read, .write, .enter], of: folder, mayBeMissing: true)
      for name in listDirectory(folder) {
        try FileAccess.require(.read, of: folder + "/" + name, mayBeMissing: true)
      }
    }
    for name in ["LOCK", "HEADMARK", "SYNCMARK", "audit.log", "etcd"] {
      try FileAccess.require([.read, .write], of: data + "/" + name, mayBeMissing: true)
    }
    _ = try BackupMark(in: data)
    _ = try SigningKeys.load(path: data + "/" + SigningKeys.fileName)
    if settings.p2p != nil { try PeerRelay.checkKey(in: data) }
    if case .file(let path) = settings.accessLog {
      let folder: String = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
      let isNew: Bool = fileIdentity(path) == nil
      try FileAccess.require([.write, isNew ? .enter : .read], of: isNew ? folder : path)
    }
  }

  /// Checks the files by which a start knows that the database is complete.
  private static func checkMarks(_ settings: NodeSettings) throws(Fault) {
    let current: String = settings.data + "/db/CURRENT"
    let line: [UInt8] = try readWhole(current, limit: 4_096) ?? []
    guard line.starts(with: "MANIFEST-".utf8) else {
      throw Fault(.damaged, "\(current) is missing or damaged")
    }
    try FileAccess.require(
      .read, of: settings.data + "/db/" + String(decoding: line.dropLast(), as: UTF8.self))
    if settings.acceptTornTail { return }
    for path in ["/HEADMARK", "/SYNCMARK"].map({ settings.data + $0 }) {
      // A mark is stored at both ends of its file.
      let size: Int = HeadMark(sequence: 0, boot: BootID(high: 0, low: 0), device: 0).encoded.count
      let bytes: [UInt8] = try readWhole(path, limit: 1 << 20) ?? []
      guard HeadMark(Array(bytes.prefix(size))) ?? HeadMark(Array(bytes.suffix(size))) != nil else {
        throw Fault(.damaged, "\(path) is missing or damaged")
      }
    }
  }
}
