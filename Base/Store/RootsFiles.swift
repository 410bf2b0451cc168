internal import DiskFiles
internal import Glibc

/// The files that root's command has made in the data directory of another user, whose node could not open them.
enum RootsFiles {
  /// The store's files lie in the folders of the data directory, and no deeper.
  private static let depth: Int = 1

  /// Hard links are passed over, as the owner may have made them.
  static func giveToOwner(of path: String) {
    give(in: path, toOwnerOf: path) { $0.isFolder || $0.isFile && $0.st_nlink == 1 }
  }

  /// Gives back the files that root's own copy shares with the directory.
  static func giveToOwner(of path: String, linkedFrom copy: String) {
    give(in: copy, toOwnerOf: path) { $0.isFile && $0.st_nlink > 1 }
  }

  private static func give(in path: String, toOwnerOf data: String, where isDue: (stat) -> Bool) {
    var owner: stat = stat()
    guard geteuid() == 0, stat(data, &owner) == 0, owner.st_uid != 0 else { return }
    let folder: Int32 = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard folder >= 0 else { return }
    defer { close(folder) }
    give(in: folder, to: owner, depth: depth, where: isDue)
  }

  /// The owner can change the directory meanwhile. So this works on descriptors, and passes over symbolic links.
  private static func give(
    in folder: Int32, to owner: stat, depth: Int, where isDue: (stat) -> Bool
  ) {
    for name in listDirectory("/proc/self/fd/\(folder)") {
      let entry: Int32 = openat(folder, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
      guard entry >= 0 else { continue }
      defer { close(entry) }
      var facts: stat = stat()
      guard fstat(entry, &facts) == 0, name != "lost+found" else { continue }
      if facts.st_uid == 0, isDue(facts) { _ = fchown(entry, owner.st_uid, owner.st_gid) }
      if facts.isFolder, depth > 0 { give(in: entry, to: owner, depth: depth - 1, where: isDue) }
    }
  }
}

extension stat {
  fileprivate var isFolder: Bool { st_mode & S_IFMT == S_IFDIR }
  fileprivate var isFile: Bool { st_mode & S_IFMT == S_IFREG }
}
