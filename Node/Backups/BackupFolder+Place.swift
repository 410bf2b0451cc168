package import Base
internal import DiskFiles
internal import Glibc
internal import Store

// These methods concern the folder as a whole.
extension BackupFolder {
  /// A backup may exist here even if this user cannot look inside.
  package var mayExist: Bool {
    access(path + "/" + BackupMark.fileName, F_OK) == 0 || errno == EACCES
  }

  package func sharesFileSystem(with other: BackupFolder) -> Bool {
    var own: stat = stat()
    var theirs: stat = stat()
    return stat(path, &own) == 0 && stat(other.path, &theirs) == 0 && own.st_dev == theirs.st_dev
  }

  /// Throws if the folder belongs to a cluster's backup or is encrypted. It would not verify after a store has opened it.
  package func refuseAsDataDirectory() throws(Fault) {
    guard has(BackupMark.fileName), has(BackupMark.manifestName),
      has("../" + BackupMark.manifestName) || has("certificates") || encryptedTo != nil
    else { return }
    throw Fault(.conflict, "\(path) is a backup: use posthouse backup verify or backup restore")
  }

  /// Returns the place at which this folder is filled, and removes those of earlier attempts. The path must be absolute.
  package func prepareUnfinished(id: UInt64) throws(Fault) -> BackupFolder {
    guard access(path, F_OK) != 0 else { throw Fault(.conflict, "\(path) exists already") }
    let parent: String = path.split(separator: "/").dropLast().reduce("/") { $0 + $1 + "/" }
    if access(parent, F_OK) != 0, errno == ENOENT {
      throw Fault(
        .notFound,
        "\(path): the directory it is to be in does not exist; make it, or mount its disk")
    }
    guard access(parent, W_OK) == 0 else { throw systemFault("create", path) }
    let prefix: String = path + ".unfinished-"
    for name in listDirectory(parent, dotted: true) where (parent + name).hasPrefix(prefix) {
      BackupFolder(parent + name).remove()
    }
    return BackupFolder(prefix + String(id, radix: 36))
  }

  package func move(to target: BackupFolder) throws(Fault) {
    guard rename(path, target.path) == 0 else { throw systemFault("create", target.path) }
    if access(target.path + "/..", R_OK) == 0 { try syncDirectory(target.path + "/..") }
  }

  /// Removes the folder with its content. A link is removed, and not followed.
  package func remove() {
    guard unlink(path) != 0, errno == EISDIR else { return }
    for name in listDirectory(path, dotted: true) { BackupFolder(path + "/" + name).remove() }
    rmdir(path)
  }
}
