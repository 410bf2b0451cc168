import DiskFiles
import FoundationEssentials
import Glibc
import NodeCore

/// The folder `etcd` in the data directory: the working directory of the member, with its data and all sockets.
final class EtcdFolder: Sendable {
  let path: String
  private let descriptor: Int32
  /// Device and inode, which the open descriptor keeps from being used again.
  private let identity: String?

  /// Creates the folder if needed, and removes the sockets of earlier runs.
  init(data: String) throws(Fault) {
    let path = data + "/etcd"
    guard unsafe mkdir(path, 0o700) == 0 || errno == EEXIST else {
      throw systemFault("create", path)
    }
    try syncDirectory(data)
    let opened = unsafe open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard opened >= 0 else { throw systemFault("open", path) }
    self.path = path
    descriptor = opened
    identity = fileIdentity(path)
    for name in listDirectory(path) where name.contains(":") { remove(name) }
  }

  deinit { close(descriptor) }

  /// The address of a socket in the folder. It goes through the descriptor, as a socket's path has at most 107 bytes.
  func socket(_ name: String) -> Endpoint { .unix(path: "/proc/self/fd/\(descriptor)/\(name)") }

  /// False when the folder was deleted or replaced after it was opened.
  var isInPlace: Bool { fileIdentity(path).map { $0 == identity } ?? !isMissing(path) }

  /// Only ENOENT proves a deletion: EMFILE or ENOMEM must not cost a healthy member its data.
  private func isMissing(_ path: String) -> Bool {
    unsafe access(path, F_OK) != 0 && errno == ENOENT
  }

  func has(_ name: String) -> Bool { fileIdentity(path + "/" + name) != nil }

  func remove(_ name: String) { try? FileManager.default.removeItem(atPath: path + "/" + name) }

  /// The name of a member's data. It includes the id of the node's data directory, which changes with every accepted loss:
  /// a Raft log that was put back from a copy must never vote again.
  static func dataName(generation: UInt64, directory: UInt64, nonce: UInt64) -> String {
    "\(generation)-\(String(directory, radix: 16))-\(String(nonce, radix: 16))"
  }

  /// True when etcd has begun its log in this member's data.
  func hasLog(_ name: String) -> Bool { !listDirectory("\(path)/\(name)/member/wal").isEmpty }

  /// True when this member's log is known to be gone. A directory that cannot be listed is not.
  func hasLostLog(_ name: String) -> Bool {
    let log = "\(path)/\(name)/member/wal"
    return (try? FileManager.default.contentsOfDirectory(atPath: log))?.isEmpty ?? isMissing(log)
  }

  /// Removes the data of members up to this generation, except `retained`.
  func removeData(through generation: UInt64, except retained: String? = nil) {
    for name in listDirectory(path) where name != retained {
      let parts = name.split(separator: "-")
      if parts.count == 3, let number = UInt64(parts[0]), number <= generation { remove(name) }
    }
  }
}
