internal import DiskFiles
internal import Glibc

/// The files that root's command has made in the data directory of another user, whose node could not open them.
enum RootsFiles {
  /// The store's files lie in the folders of the data directory, and no deeper.
  private static let depth: Int = 1

  static func giveToOwner(of path: String) {
    guard geteuid() == 0 else { return }
    let folder: Int32 = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard folder >= 0 else { return }
    defer { close(folder) }
    var owner: stat = stat()
    guard fstat(folder, &owner) == 0, owner.st_uid != 0 else { return }
    give(in: folder, to: owner, depth: depth)
  }

  /// The owner can change the directory meanwhile. So this works on descriptors, and passes over symbolic and hard links.
  private static func give(in folder: Int32, to owner: stat, depth: Int) {
    for name in listDirectory("/proc/self/fd/\(folder)") {
      let entry: Int32 = openat(folder, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
      guard entry >= 0 else { continue }
      defer { close(entry) }
      var facts: stat = stat()
      guard fstat(entry, &facts) == 0, name != "lost+found" else { continue }
      let isFolder: Bool = facts.st_mode & S_IFMT == S_IFDIR
      let isFile: Bool = facts.st_mode & S_IFMT == S_IFREG && facts.st_nlink == 1
      if facts.st_uid == 0, isFolder || isFile { _ = fchown(entry, owner.st_uid, owner.st_gid) }
      if isFolder, depth > 0 { give(in: entry, to: owner, depth: depth - 1) }
    }
  }
}
