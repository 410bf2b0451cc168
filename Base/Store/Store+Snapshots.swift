internal import DiskFiles

// A snapshot is a checkpoint in the data directory that is being sent elsewhere. No snapshot outlives the open store.
extension Store {
  public static let snapshotPrefix: String = ".snapshot-"
  /// A restore fills this folder of the data directory, and then moves its content up.
  public static let restoreFolder: String = ".restore"

  public func snapshotPath(_ id: UInt64) -> String { "\(path)/\(Self.snapshotPrefix)\(id)" }

  /// Blocks on the disk: inside `upkeep`.
  public func removeSnapshot(_ id: UInt64) { removeCopy(snapshotPath(id)) }
}

extension DataDirectory {
  func removeSnapshots() {
    for name in listDirectory(path, dotted: true) where name.hasPrefix(Store.snapshotPrefix) {
      removeCopy(path + "/" + name)
    }
  }
}
