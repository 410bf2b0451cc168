internal import BaseCrypto
internal import CSqlite
internal import ModuleHost

/// SQLite calls this function once, before it opens its first database. No Swift calls it, so it requires `@used`.
@used
@_cdecl("sqlite3_os_init")
public func registerSqliteVfs() -> Int32 {
  let stored = UnsafeMutablePointer<sqlite3_vfs>.allocate(capacity: 1)
  stored.initialize(to: SqliteVfs.table)
  return sqlite3_vfs_register(stored, 1)
}

/// SQLite's view of the host's file system. It has no clock and no sleep: `RowTable` asks for no date, and waits for no lock.
private enum SqliteVfs {
  private static let name: StaticString = "host"
  /// A database with a longer path cannot be opened.
  private static let pathBytes: Int32 = 4_096

  static var table: sqlite3_vfs {
    var table = sqlite3_vfs()
    table.iVersion = 1
    table.szOsFile = Int32(MemoryLayout<SqliteFile>.stride)
    table.mxPathname = pathBytes
    table.zName = UnsafeRawPointer(name.utf8Start).assumingMemoryBound(to: CChar.self)
    table.xOpen = { _, path, handle, flags, grantedFlags in
      handle?.pointee.pMethods = nil
      // Only a temporary file has no path, and this build of SQLite keeps those in memory.
      guard let path, let handle else { return SQLITE_CANTOPEN }
      grantedFlags?.pointee = flags
      return SqliteFile.open(String(cString: path), into: handle)
    }
    table.xDelete = { _, path, syncs in
      guard let path else { return SQLITE_MISUSE }
      return SqliteVfs.remove(String(cString: path), syncing: syncs != 0)
    }
    table.xAccess = { _, path, _, exists in
      guard let path, let exists else { return SQLITE_MISUSE }
      return SqliteVfs.find(String(cString: path), &exists.pointee)
    }
    table.xFullPathname = { _, path, capacity, out in
      guard let path else { return SQLITE_MISUSE }
      let buffer = UnsafeMutableRawBufferPointer(start: out, count: Int(capacity))
      return SqliteVfs.resolve(String(cString: path), into: buffer)
    }
    table.xRandomness = { _, count, out in
      let buffer = UnsafeMutableRawBufferPointer(start: out, count: Int(count))
      buffer.copyBytes(from: Random.bytes(buffer.count))
      return count
    }
    return table
  }

  private static func remove(_ path: String, syncing: Bool) -> Int32 {
    do throws(HostFailure) {
      try HostQuestion.ask("remove", path: path)
      if syncing { try HostFile.syncDirectory(of: path) }
    } catch {
      guard error.code == "ENOENT" else { return SQLITE_IOERR }
    }
    return SQLITE_OK
  }

  private static func find(_ path: String, _ exists: inout Int32) -> Int32 {
    exists = 0
    do throws(HostFailure) {
      try HostQuestion.ask("exists", path: path)
      exists = 1
    } catch {
      guard error.code == "ENOENT" else { return SQLITE_IOERR }
    }
    return SQLITE_OK
  }

  /// SQLite removes the log by its path when it closes, and the program may have another working directory by then.
  private static func resolve(_ path: String, into buffer: UnsafeMutableRawBufferPointer) -> Int32 {
    guard let real = try? HostQuestion.ask("real_path", path: path), real.count < buffer.count
    else { return SQLITE_CANTOPEN }
    buffer.copyBytes(from: real + [0])
    return SQLITE_OK
  }
}
