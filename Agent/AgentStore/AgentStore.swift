public import Base
public import BaseCrypto
internal import MLSCrypto

internal import class Report.Lock

/// An agent's state on its disk: rows of bytes, each sealed under a key of its own. One agent at a time uses a directory;
/// every `write` is one transaction.
///
/// Files: `agent.db` (SQLite, format 3), `agent.key` (32 random bytes, mode 0600, unless the caller brings the key),
/// `agent.read` (`ReadMarks`), and `agent.lock`. The WebAssembly module has the same files.
///
/// Each version of a row is sealed with AES-256-GCM, under a key that derives from `agent.key` and a random salt. Whoever
/// has that key and `agent.db` can act as the agent. A database of an earlier format continues in the present one, which
/// older versions refuse.
///
/// A channel has up to four rows, so that a message does not rewrite the group, which takes 400 KB with 1,000 members: the
/// group, the message keys with the cursor, known gaps and bad commits, and the membership.
public final class AgentStore: Sendable {
  /// The raw value is part of the format.
  public enum Table: Int32, Sendable {
    case identity = 1
    case keyPackage, channel, pending, inbox
    /// Rows of the room `Tasks`, as it names them.
    case task
    /// Peers of `agentanycastd`: where they were, and their agents' cards.
    case peer
  }

  public struct Change: Sendable {
    var table: Table
    var name: String
    var value: Secret?
    public static func put(_ table: Table, _ name: String, _ value: Secret) -> Change {
      Change(table: table, name: name, value: value)
    }
    public static func delete(_ table: Table, _ name: String) -> Change {
      Change(table: table, name: name, value: nil)
    }
  }

  /// Format 1 has neither rows with several messages nor a group's keys apart from the rest. Format 2 has no rosters,
  /// and its messages do not name their members. Rows of both are read as they are.
  public static let format: Int32 = 3
  private static let suite = CipherSuite.p384Aes256
  private static let saltBytes = 16

  /// Empty for a store in memory.
  public let directory: String
  /// An open store has either `table` or `memory`, and a closed one has neither.
  private let table: Lock<RowTable?>
  private let memory: Lock<MemoryRows?> = Lock(nil)
  /// nil for a store in memory, and for a closed one.
  let marks = Lock<ReadMarks?>(nil)
  private let lock: DirectoryLock?
  private let key: Secret

  /// Opens the directory, or makes it. `key`: at least 16 bytes; nil: `agent.key` in the directory.
  /// - Throws: `conflict` when another agent has it open, `damaged` when the key is another one, or the format newer.
  public init(directory: String, key given: Secret? = nil) throws(Fault) {
    self.directory = directory
    lock = try DirectoryLock(directory)
    do throws(Fault) {
      if let given { key = given } else { key = try AgentStore.loadKey(directory + "/agent.key") }
      marks.withLock { $0 = ReadMarks(directory + "/agent.read") }
      table = Lock(try AgentStore.open(directory))
    } catch {
      lock?.release()
      throw error
    }
  }

  /// Makes a store in memory, which touches no file. It has no read marks, as it is not meant for channels.
  public init() throws(Fault) {
    directory = ""
    lock = nil
    key = Secret.random(32)
    table = Lock(nil)
    memory.withLock { $0 = MemoryRows() }
  }

  deinit { end() }

  /// Gives the directory back. Later calls throw.
  public func end() {
    memory.withLock { $0 = nil }
    marks.withLock { $0 = nil }
    table.withLock { table in
      if table == nil { return }
      table = nil
      lock?.release()
    }
  }

  /// Overwrites old versions of rows in the database and its journal: after keys that nobody may have any more were replaced.
  /// Costs nothing when no row has changed since.
  public func forgetOld() { table.withLock { $0?.forgetOld() } }

  // MARK: opening

  private static func loadKey(_ path: String) throws(Fault) -> Secret {
    if let bytes = try PrivateFile.read(path, limit: 1_024) {
      guard bytes.count >= 16 else { throw Fault(.damaged, "\(path) has no key in it") }
      return Secret(bytes)
    }
    let fresh = Secret.random(32)
    try PrivateFile.write(path, fresh)
    return fresh
  }

  private static func open(_ directory: String) throws(Fault) -> RowTable {
    let table = try RowTable(directory + "/agent.db")
    let found = try table.format()
    guard found <= format else {
      throw Fault(
        .damaged,
        "\(directory) has format \(found), this program knows \(format): use a newer one")
    }
    if found < format { try table.begin(format: format) }
    return table
  }

  // MARK: rows

  public func value(_ table: Table, _ name: String) throws(Fault) -> Secret? {
    if let rows = memory.withLock({ $0 }) { return rows.value(table, name) }
    let found = try locked { (rows) throws(Fault) in try rows.value(table.rawValue, name) }
    guard let found else { return nil }
    return try open(found, table, name)
  }

  /// Names with this beginning, in order.
  public func names(_ table: Table, prefix: String = "") throws(Fault) -> [String] {
    if let rows = memory.withLock({ $0 }) { return rows.names(table, prefix: prefix) }
    return try locked { (rows) throws(Fault) in try rows.names(table.rawValue, prefix: prefix) }
  }

  /// All changes or none. `synced`: on the disk when this returns; else they survive the end of the process, and a power cut
  /// takes the last ones back, in their order.
  public func write(_ changes: [Change], synced: Bool = true) throws(Fault) {
    if memory.withLock({ $0?.write(changes) }) != nil { return }
    var sealed: [(kind: Int32, name: String, value: [UInt8]?)] = []
    for change in changes {
      let value = try change.value.map { value throws(Fault) in try seal(value, change) }
      sealed.append((change.table.rawValue, change.name, value))
    }
    try locked { (rows) throws(Fault) in
      AgentStep.pass(.write(directory: directory))
      try rows.write(sealed, synced: synced)
      AgentStep.pass(.wrote(directory: directory, synced: synced))
    }
  }

  // MARK: sealing

  /// A key and a nonce for this row as it is written now: the salt is new each time.
  private func keys(_ salt: [UInt8]) -> (key: Secret, nonce: [UInt8]) {
    let suite = AgentStore.suite
    let nonce = suite.expand(key, label: "row nonce", context: salt, count: suite.nonceBytes)
    return (
      suite.expand(key, label: "row key", context: salt, count: suite.keyBytes),
      nonce.readable(0..<nonce.count)
    )
  }

  private func place(_ table: Table, _ name: String) -> [UInt8] {
    // The number of the first format: rows are the same in all.
    Array("1 \(table.rawValue) \(name)".utf8)
  }

  private func seal(_ value: Secret, _ change: Change) throws(Fault) -> [UInt8] {
    let salt = Random.bytes(AgentStore.saltBytes)
    let (key, nonce) = keys(salt)
    let associated = place(change.table, change.name)
    let result = value.withUnsafeBytes { bytes in
      try? AgentStore.suite.seal(key, nonce: nonce, associated: associated, bytes)
    }
    guard let result else { throw Fault(.internal, "a row cannot be sealed") }
    return salt + result
  }

  private func open(_ bytes: [UInt8], _ table: Table, _ name: String) throws(Fault) -> Secret {
    let (key, nonce) = keys(Array(bytes.prefix(AgentStore.saltBytes)))
    do throws(CryptoFault) {
      return try AgentStore.suite.open(
        key, nonce: nonce, associated: place(table, name),
        Array(bytes.dropFirst(AgentStore.saltBytes)))
    } catch {
      throw Fault(
        .damaged,
        "a row of \(directory)/agent.db does not open: it is damaged, or the key is another one")
    }
  }

  // MARK: the table

  private func locked<T>(_ work: (RowTable) throws(Fault) -> T) throws(Fault) -> T {
    let result = table.withLock { table in
      Result { () throws(Fault) in
        guard let table else { throw Fault(.conflict, "the agent's directory was closed") }
        return try work(table)
      }
    }
    return try result.get()
  }
}
