public import Base
internal import DiskFiles
internal import Glibc
internal import NodeLog
internal import Runs

/// The inspection checks a closed store by the store's own checksums. No file is changed or locked.
///
/// The inspection checks every block of RocksDB's tables, every run, and that the log reaches the sequence in `SYNCMARK`.
/// So it also finds
/// damage from before a backup. Only a backup's manifest covers `signing-keys.json`, `BACKUP` and `peer.key`. A copy of a data
/// directory also has `log/`, which `backup verify` can open only if it is writable; `backup restore` accepts a read-only one.
public struct StoreInspection {
  private let path: String
  private var tables: String { path + "/db" }

  public init(path: String) { self.path = path }

  /// Reads every file that has rows. `progress` gets each file's name.
  /// - Throws: `.damaged`, with a text that begins with the file's path below the directory; `.unimplemented` for a newer format.
  public func run(progress: (String) -> Void) throws(Fault) {
    let synced: UInt64 = try sequence(in: HeadMark.syncFile)
    _ = try sequence(in: HeadMark.headFile)
    let index: String = try indexFile()
    try blaming(index) { () throws(Fault) in try Manifest.check(tables) }
    let found: [String] = listDirectory(tables).filter { $0.hasSuffix(".sst") }.sorted()
    var problems: [(name: String, text: String)] = []
    for name in found {
      progress("db/" + name)
      if let text = TableFiles.problem(tables + "/" + name) { problems.append((name, text)) }
    }
    // A copy of a crashed node's directory may have unused tables, even torn ones. A checkpoint has none.
    let isCheckpoint: Bool = exists(BackupMark.fileName) && !exists("log")
    if let first = problems.first(where: { isCheckpoint || $0.text == TableFiles.indexProblem }) {
      throw damage("db/" + first.name, first.text)
    }
    let database: Database = try open(index)
    defer { database.shut() }
    let used: Set<String> = Set(database.files().map(\.name))
    if let first = problems.first(where: { used.contains($0.name) }) {
      throw damage("db/" + first.name, first.text)
    }
    if isCheckpoint, let stray = found.first(where: { !used.contains($0) }) {
      throw damage(index, "it does not list \(stray)")
    }
    let flushed: LogPoint? = try flushedPoint(of: database, index)
    var reached: UInt64 = database.sequence
    if let flushed {
      try checkRuns(of: database, index, progress)
      let segmentBytes: Int = StoreOptions().logSegmentBytes
      reached = try NodeLog(path + "/log", after: flushed, segmentBytes: segmentBytes).point
        .sequence
    }
    guard reached < synced else { return }
    let folder: String = flushed == nil ? "db/" : "log/"
    let logs: [String] = listDirectory(path + "/" + folder).filter { $0.hasSuffix(".log") }.sorted()
    throw damage(
      (logs.map { folder + $0 } + [index]).joined(separator: " or "),
      "the data ends at sequence \(reached) instead of \(synced)")
  }

  private func sequence(in file: String) throws(Fault) -> UInt64 {
    switch try MarkFinding.read(path + "/" + file) {
    case .found(let mark): return mark.sequence
    case .missing: throw Fault(.damaged, "\(file) is missing")
    case .damaged: throw damage(file, "its checksum is wrong")
    }
  }

  /// Returns the path of RocksDB's list of tables.
  private func indexFile() throws(Fault) -> String {
    guard let line = try readWhole(tables + "/CURRENT", limit: 4_096) else {
      throw Fault(.damaged, "db/CURRENT is missing")
    }
    let name: String = String(decoding: line.dropLast(), as: UTF8.self)
    guard line.last == 0x0a, name.hasPrefix("MANIFEST-"), UInt64(name.dropFirst(9)) != nil else {
      throw damage("db/CURRENT", "it names no list of tables")
    }
    guard exists("db/" + name) else {
      throw Fault(.damaged, "db/\(name) is missing, or db/CURRENT is damaged")
    }
    return "db/" + name
  }

  private func open(_ index: String) throws(Fault) -> Database {
    var options: StoreOptions = StoreOptions()
    options.createIfMissing = false
    options.writesNotes = false
    do throws(RocksError) {
      return try Database.look(tables, options)
    } catch {
      throw Fault(.damaged, "\(index) or a table that it lists is damaged: \(error.text)")
    }
  }

  /// Returns nil for format 1, which has all rows in RocksDB.
  private func flushedPoint(of database: Database, _ index: String) throws(Fault) -> LogPoint? {
    guard Table.allCases.allSatisfy(database.has) || !database.hasRuns else {
      throw damage(index, "it lacks a column family")
    }
    do throws(RocksError) {
      let row: [UInt8] = try database.value(.meta, key: Store.formatKey) ?? []
      return try Opening.format(row) == 1 ? nil : FlushedPoint.read(database)
    } catch {
      if error.isNewerFormat { throw Fault(.unimplemented, "the backup was \(error.text)") }
      throw damage(index, error.text)
    }
  }

  private func checkRuns(
    of database: Database, _ index: String, _ progress: (String) -> Void
  ) throws(Fault) {
    guard database.hasRuns else { throw damage(index, "it lacks a column family") }
    let runs: RunFiles = RunFiles(path + "/runs", cacheBytes: 0, isDirect: false)
    for (file, use) in try LogFlusher.readUse(database).sorted(by: { $0.key < $1.key }) {
      let name: String = "runs/" + RunFiles.name(file)
      progress(name)
      try blaming(name) { () throws(Fault) in
        try runs.check(file, size: Int(clamping: use.size))
        for entry in try runs.entries(file) {
          _ = try runs.run(entry.place, keep: false, fresh: true)
        }
      }
    }
  }

  /// Rewords a running store's "file NAME is damaged: REASON. ADVICE", whose advice is to restore a backup.
  private func blaming(_ file: String, _ check: () throws(Fault) -> Void) throws(Fault) {
    do throws(Fault) {
      try check()
    } catch {
      guard error.code == .damaged else { throw error }
      throw damage(file, String(error.detail.drop { $0 != ":" }.dropFirst(2).prefix { $0 != "." }))
    }
  }

  private func exists(_ name: String) -> Bool { access(path + "/" + name, F_OK) == 0 }

  private func damage(_ file: String, _ reason: String) -> Fault {
    Fault(.damaged, "\(file) is damaged: \(reason)")
  }
}
