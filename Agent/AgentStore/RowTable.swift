internal import Base
internal import CSqlite

/// The rows of an agent's directory in SQLite, as they are: sealed. For one thread at a time.
final class RowTable {
  private enum Statement: Int, CaseIterable {
    case begin, commit, put, delete, value
    var text: String {
      switch self {
      case .begin: "BEGIN IMMEDIATE"
      case .commit: "COMMIT"
      case .put: "INSERT OR REPLACE INTO rows VALUES (?1, ?2, ?3)"
      case .delete: "DELETE FROM rows WHERE kind = ?1 AND name = ?2"
      case .value: "SELECT value FROM rows WHERE kind = ?1 AND name = ?2"
      }
    }
  }
  /// Pages in memory, of 4 KiB: SQLite takes the room for 20 at once otherwise. More are taken while a transaction needs them.
  private static let pages = 8

  private let path: String
  private let database: OpaquePointer
  private var statements = [OpaquePointer?](repeating: nil, count: Statement.allCases.count)
  private var isSyncing = true
  /// The journal has changes, perhaps of an earlier run, and so the files have old versions of rows.
  private var hasOldRows = true

  init(_ path: String) throws(Fault) {
    self.path = path
    var handle: OpaquePointer?
    let flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX
    guard sqlite3_open_v2(path, &handle, flags, nil) == SQLITE_OK, let handle else {
      sqlite3_close(handle)
      throw Fault(.internal, "\(path) cannot be opened")
    }
    database = handle
    posthouse_take_no_lookaside(database)
    // The directory has one user at a time: no lock has to be taken for each transaction.
    for setting in [
      "locking_mode = EXCLUSIVE", "cache_size = \(RowTable.pages)", "secure_delete = ON",
      "journal_mode = WAL", "synchronous = FULL",
    ] { try run("PRAGMA " + setting) }
  }

  deinit {
    forgetOld()
    for statement in statements { sqlite3_finalize(statement) }
    sqlite3_close(database)
  }

  /// Overwrites old versions of rows in the journal.
  func forgetOld() {
    guard hasOldRows else { return }
    hasOldRows =
      sqlite3_wal_checkpoint_v2(database, nil, SQLITE_CHECKPOINT_TRUNCATE, nil, nil) != SQLITE_OK
    rest()
  }

  /// The format of the rows; 0: there are none yet.
  func format() throws(Fault) -> Int32 {
    let statement = try prepare("PRAGMA user_version")
    defer { sqlite3_finalize(statement) }
    guard sqlite3_step(statement) == SQLITE_ROW else { throw failure() }
    return sqlite3_column_int(statement, 0)
  }

  func begin(format: Int32) throws(Fault) {
    try run(
      "CREATE TABLE IF NOT EXISTS rows (kind INTEGER, name TEXT, value BLOB, PRIMARY KEY (kind, name)) WITHOUT ROWID"
    )
    try run("PRAGMA user_version = \(format)")
  }

  // MARK: rows

  func value(_ kind: Int32, _ name: String) throws(Fault) -> [UInt8]? {
    defer { rest() }
    return try with(.value, kind, name) { (statement) throws(Fault) in
      switch sqlite3_step(statement) {
      case SQLITE_ROW:
        let count = Int(sqlite3_column_bytes(statement, 0))
        guard count > 0, let bytes = sqlite3_column_blob(statement, 0) else { return [] }
        return [UInt8](UnsafeRawBufferPointer(start: bytes, count: count))
      case SQLITE_DONE: return nil
      default: throw failure()
      }
    }
  }

  /// In order.
  func names(_ kind: Int32, prefix: String) throws(Fault) -> [String] {
    // No UTF-8 text has the byte 0xFF: the range holds exactly the names with the prefix.
    let statement = try prepare(
      "SELECT name FROM rows WHERE kind = ?1 AND name >= ?2 AND name < ?2 || x'ff' ORDER BY name")
    defer {
      sqlite3_finalize(statement)
      rest()
    }
    sqlite3_bind_int(statement, 1, kind)
    posthouse_bind_text(statement, 2, prefix)
    var out: [String] = []
    while true {
      switch sqlite3_step(statement) {
      case SQLITE_ROW:
        guard let name = sqlite3_column_text(statement, 0) else {
          throw Fault(.damaged, "\(path) has a row without a name")
        }
        out.append(String(cString: name))
      case SQLITE_DONE: return out
      default: throw failure()
      }
    }
  }

  /// All changes or none; without a value the row goes.
  func write(
    _ changes: [(kind: Int32, name: String, value: [UInt8]?)], synced: Bool
  ) throws(Fault) {
    hasOldRows = true
    if synced != isSyncing {
      try run("PRAGMA synchronous = \(synced ? "FULL" : "NORMAL")")
      isSyncing = synced
    }
    // One change is a transaction by itself.
    if changes.count == 1 {
      try apply(changes[0])
    } else {
      try with(.begin) { (statement) throws(Fault) in try finish(statement) }
      do throws(Fault) {
        for change in changes { try apply(change) }
        try with(.commit) { (statement) throws(Fault) in try finish(statement) }
      } catch {
        sqlite3_exec(database, "ROLLBACK", nil, nil, nil)
        throw error
      }
    }
    if synced { rest() }
  }

  /// Frees pages in memory. Agents that send or read come again at once, and without being synced: they keep theirs.
  private func rest() { sqlite3_db_release_memory(database) }

  private func apply(
    _ change: (kind: Int32, name: String, value: [UInt8]?)
  ) throws(Fault) {
    guard let value = change.value else {
      return try with(.delete, change.kind, change.name) { (statement) throws(Fault) in
        try finish(statement)
      }
    }
    try with(.put, change.kind, change.name) { (statement) throws(Fault) in
      let result = value.withUnsafeBytes { bytes in
        posthouse_lend_blob(statement, 3, bytes.baseAddress, Int32(bytes.count))
        return sqlite3_step(statement)
      }
      guard result == SQLITE_DONE else { throw failure() }
    }
  }

  // MARK: SQLite

  private func finish(_ statement: OpaquePointer) throws(Fault) {
    guard sqlite3_step(statement) == SQLITE_DONE else { throw failure() }
  }

  /// The statement with its first values; it is ready for the next time afterwards.
  private func with<T>(
    _ kind: Statement, _ row: Int32? = nil, _ name: String? = nil,
    _ work: (OpaquePointer) throws(Fault) -> T
  ) throws(Fault) -> T {
    let statement: OpaquePointer
    if let made = statements[kind.rawValue] {
      statement = made
    } else {
      statement = try prepare(kind.text)
      statements[kind.rawValue] = statement
    }
    if let row { sqlite3_bind_int(statement, 1, row) }
    if let name { posthouse_bind_text(statement, 2, name) }
    defer {
      sqlite3_reset(statement)
      if row != nil { sqlite3_clear_bindings(statement) }
    }
    return try work(statement)
  }

  private func prepare(_ text: String) throws(Fault) -> OpaquePointer {
    var statement: OpaquePointer?
    guard
      sqlite3_prepare_v3(database, text, -1, UInt32(SQLITE_PREPARE_PERSISTENT), &statement, nil)
        == SQLITE_OK, let statement
    else { throw failure() }
    return statement
  }

  private func run(_ text: String) throws(Fault) {
    guard sqlite3_exec(database, text, nil, nil, nil) == SQLITE_OK else { throw failure() }
  }

  private func failure() -> Fault {
    let code = sqlite3_errcode(database)
    let text = "\(path): \(String(cString: sqlite3_errmsg(database)))"
    return code == SQLITE_FULL ? Fault(.diskFull, text) : Fault(.internal, text)
  }
}
