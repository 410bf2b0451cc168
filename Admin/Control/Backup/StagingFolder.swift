internal import Base
internal import BaseCrypto
internal import Glibc

/// The folder holds unfinished work. A lock keeps a second command out, and the leftovers of a killed command are removed.
final class StagingFolder {
  let path: String
  /// The descriptor is nil once the folder is renamed or removed.
  private var lock: Int32?

  init(_ path: String) throws(Fault) {
    self.path = path
    var facts: stat = stat()
    // Another user could have prepared the folder, and would then control the files in it.
    if try !Self.make(path), unsafe lstat(path, &facts) != 0 || facts.st_uid != geteuid() {
      throw Fault(.conflict, "\(path) belongs to another user: remove it")
    }
    let descriptor: Int32 = unsafe open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
    guard descriptor >= 0 else { throw DirectoryCopy.fault("cannot open \(path)") }
    // A network file system may have no locks on directories.
    if flock(descriptor, LOCK_EX | LOCK_NB) != 0, errno == EWOULDBLOCK {
      close(descriptor)
      throw Fault(.conflict, "another command is writing \(path)")
    }
    lock = descriptor
    Self.empty(descriptor)
  }

  private static func empty(_ descriptor: Int32) {
    let folder: String = "/proc/self/fd/\(descriptor)/"
    for name in (try? DirectoryCopy.names(folder)) ?? [] { DirectoryCopy.remove(folder + name) }
  }

  /// Makes a private directory, and returns false if the path exists.
  @discardableResult
  static func make(_ path: String) throws(Fault) -> Bool {
    if unsafe mkdir(path, 0o700) == 0 { return true }
    if errno == EEXIST { return false }
    let fault: Fault = DirectoryCopy.fault("cannot make \(path)")
    guard let missing = Folder.missing(above: path) else { throw fault }
    throw Fault(
      .notFound,
      "\(path): the directory \(missing) above it does not exist; make it, or mount its disk")
  }

  /// Gives root's files to the owner of the parent directory. That user could replace the folder by a link, so the folder is
  /// reached by its descriptor, and must be closed to others.
  func giveContent(toOwnerOf parent: String) throws(Fault) {
    var own: stat = stat()
    var owner: stat = stat()
    guard geteuid() == 0, let lock, unsafe fstat(lock, &own) == 0, own.st_uid == 0,
      own.st_mode & 0o077 == 0, unsafe stat(parent, &owner) == 0, owner.st_uid != 0
    else { return }
    try Self.give(contentOf: "/proc/self/fd/\(lock)", to: owner)
  }

  private static func give(contentOf folder: String, to owner: stat) throws(Fault) {
    for path in try DirectoryCopy.names(folder).map({ folder + "/" + $0 }) {
      var facts: stat = stat()
      if unsafe lstat(path, &facts) == 0, facts.st_mode & S_IFMT == S_IFDIR {
        try give(contentOf: path, to: owner)
      }
      guard unsafe lchown(path, owner.st_uid, owner.st_gid) == 0 else {
        throw DirectoryCopy.fault("cannot change the owner of \(path)")
      }
    }
  }

  func rename(to target: String) throws(Fault) {
    guard unsafe Glibc.rename(path, target) == 0 else {
      throw DirectoryCopy.fault("cannot make \(target)")
    }
    if let descriptor = lock.take() { close(descriptor) }
    if unsafe access(target + "/..", R_OK) == 0 { try DirectoryCopy.sync(target + "/..") }
  }

  /// Removes the folder, unless it was renamed.
  func discard() {
    guard let descriptor = lock.take() else { return }
    Self.empty(descriptor)
    unsafe rmdir(path)
    close(descriptor)
  }
}
