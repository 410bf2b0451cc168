package import Base
import DiskFiles
import Glibc

/// The rights to a file that a node's start requires.
package struct FileAccess: OptionSet, Sendable {
  package static let read: FileAccess = FileAccess(rawValue: R_OK)
  package static let write: FileAccess = FileAccess(rawValue: W_OK)
  package static let enter: FileAccess = FileAccess(rawValue: X_OK)

  package let rawValue: Int32

  package init(rawValue: Int32) { self.rawValue = rawValue }

  /// Throws unless this process has the rights.
  package static func require(_ rights: FileAccess, of path: String, mayBeMissing: Bool = false)
    throws(Fault)
  {
    if unsafe access(path, rights.rawValue) == 0 || mayBeMissing && errno == ENOENT { return }
    throw systemFault(rights.contains(.write) ? "write to" : "read", path)
  }
}
