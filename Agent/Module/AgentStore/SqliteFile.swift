internal import CSqlite
internal import ModuleHost

/// An open file of SQLite: the database, its journal or its write-ahead log. SQLite owns the memory of this struct.
///
/// The file has no locks, as `DirectoryLock` admits one agent, and no shared memory: in the exclusive locking mode,
/// SQLite builds the log's index on the heap from the log, whichever back end has written that.
struct SqliteFile {
  private typealias Handle = UnsafeMutablePointer<sqlite3_file>?

  /// Swift does not import the macro `SQLITE_IOERR_SHORT_READ`.
  private static let shortRead: Int32 = SQLITE_IOERR | (2 << 8)

  /// SQLite requires this field to be the first.
  private let base: sqlite3_file
  private let file: HostFile
  /// The path, until the first sync has made the file's name durable too.
  private var unsyncedPath: String?

  static func open(_ path: String, into handle: UnsafeMutablePointer<sqlite3_file>) -> Int32 {
    guard let file = try? HostFile(opening: path) else { return SQLITE_CANTOPEN }
    let opened = SqliteFile(base: sqlite3_file(pMethods: methods), file: file, unsyncedPath: path)
    UnsafeMutableRawPointer(handle).initializeMemory(as: SqliteFile.self, to: opened)
    return SQLITE_OK
  }

  /// SAFETY: the table never changes.
  private nonisolated(unsafe) static let methods: UnsafePointer<sqlite3_io_methods> = {
    var table = sqlite3_io_methods()
    table.iVersion = 1
    table.xClose = { handle in
      SqliteFile.at(handle).move().file.close()
      return SQLITE_OK
    }
    table.xRead = { handle, bytes, count, offset in
      let buffer = UnsafeMutableRawBufferPointer(start: bytes, count: Int(count))
      return SqliteFile.at(handle).pointee.read(into: buffer, at: offset)
    }
    table.xWrite = { handle, bytes, count, offset in
      let data = [UInt8](UnsafeRawBufferPointer(start: bytes, count: Int(count)))
      return SqliteFile.attempt(handle) { open throws(HostFailure) in
        try open.file.write(data, at: offset)
      }
    }
    table.xTruncate = { handle, size in
      SqliteFile.attempt(handle) { open throws(HostFailure) in try open.file.truncate(to: size) }
    }
    table.xSync = { handle, _ in
      SqliteFile.attempt(handle) { open throws(HostFailure) in try open.sync() }
    }
    table.xFileSize = { handle, size in
      SqliteFile.attempt(handle) { open throws(HostFailure) in size?.pointee = try open.file.size()
      }
    }
    table.xLock = { _, _ in SQLITE_OK }
    table.xUnlock = { _, _ in SQLITE_OK }
    table.xCheckReservedLock = { _, isReserved in
      isReserved?.pointee = 0
      return SQLITE_OK
    }
    table.xFileControl = { _, _, _ in SQLITE_NOTFOUND }
    // SQLite assumes the same two values on Unix and on Windows.
    table.xSectorSize = { _ in 4_096 }
    table.xDeviceCharacteristics = { _ in SQLITE_IOCAP_POWERSAFE_OVERWRITE }
    let stored = UnsafeMutablePointer<sqlite3_io_methods>.allocate(capacity: 1)
    stored.initialize(to: table)
    return UnsafePointer(stored)
  }()

  private static func at(_ handle: Handle) -> UnsafeMutablePointer<SqliteFile> {
    guard let handle else { fatalError("SQLite has passed no file") }
    return UnsafeMutableRawPointer(handle).assumingMemoryBound(to: SqliteFile.self)
  }

  /// Returns SQLite's code for the outcome of `work`.
  private static func attempt(
    _ handle: Handle, _ work: (inout SqliteFile) throws(HostFailure) -> Void
  ) -> Int32 {
    do throws(HostFailure) {
      try work(&at(handle).pointee)
      return SQLITE_OK
    } catch {
      return error.code == "ENOSPC" ? SQLITE_FULL : SQLITE_IOERR
    }
  }

  private func read(into buffer: UnsafeMutableRawBufferPointer, at offset: Int64) -> Int32 {
    guard let bytes = try? file.read(buffer.count, at: offset) else { return SQLITE_IOERR }
    // SQLite relies on zeros behind a short read.
    buffer.initializeMemory(as: UInt8.self, repeating: 0)
    buffer.copyBytes(from: bytes)
    return bytes.count == buffer.count ? SQLITE_OK : Self.shortRead
  }

  private mutating func sync() throws(HostFailure) {
    try file.sync()
    // Some file systems cannot sync a directory, so SQLite ignores that failure on Unix too.
    if let path = unsyncedPath.take() { try? HostFile.syncDirectory(of: path) }
  }
}
