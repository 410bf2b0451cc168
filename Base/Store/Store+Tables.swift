public import Base
internal import CRocksDB
internal import CRocksReads
internal import Glibc
internal import Runs

/// A file of the database that does not hold what was written to it.
public struct DamagedFile: Sendable, Equatable {
  public var name: String
  public var table: Table
  public var problem: String
}

/// A file with rows: a table of RocksDB, or a file of runs.
public struct StoredFile: Sendable {
  public let name: String
  let table: Table
  let path: String

  /// The file's size; 0 when the file is gone.
  public var bytes: Int {
    var facts = stat()
    return stat(path, &facts) == 0 ? Int(facts.st_size) : 0
  }
}

extension Store {
  /// Reads every file of the database to its end and checks its sums, whether its rows are still in use or not: a merge
  /// of tables reads them all, and ends writing when it cannot. Blocks for as long as the disk needs: inside `upkeep`.
  /// `found` is called with each that is damaged, `goesOn` after each file; it returns false to stop.
  public func checkFiles(found: (DamagedFile) -> Void, goesOn: () -> Bool) {
    for file in files {
      if let damage = damage(in: file) { found(damage) }
      if !goesOn() { return }
    }
  }

  /// The files that are in use now.
  public var files: [StoredFile] {
    let tables = database.files().map {
      StoredFile(name: $0.name, table: $0.table, path: directory.database + "/" + $0.name)
    }
    return tables
      + logFlusher.filesToCopy.map {
        StoredFile(name: RunFiles.name($0), table: .records, path: runs.path($0))
      }
  }

  /// Reads a file to its end and checks its sums. nil: the file is whole, or gone.
  public func damage(in file: StoredFile) -> DamagedFile? {
    if let number = RunFiles.number(file.name) { return damage(inRuns: number) }
    return TableFiles.problem(file.path).map {
      DamagedFile(name: file.name, table: file.table, problem: $0)
    }
  }

  private func damage(inRuns file: UInt64) -> DamagedFile? {
    var table = Table.records
    do throws(Fault) {
      for entry in try runs.entries(file) {
        table = entry.table
        _ = try runs.run(entry.place, keep: false, fresh: true)
      }
      return nil
    } catch {
      // A file may have gone meanwhile.
      guard error.code == .damaged else { return nil }
      return DamagedFile(name: RunFiles.name(file), table: table, problem: error.detail)
    }
  }
}

extension Database {
  /// The table whose rows a column family is about.
  private static func table(_ family: String) -> Table? {
    family == runFamilyName ? .records : Table.allCases.first { familyName($0) == family }
  }

  /// The files in use now, each with its table.
  func files() -> [(name: String, table: Table)] {
    guard let list = rocksdb_livefiles(handle) else { return [] }
    defer { rocksdb_livefiles_destroy(list) }
    var files: [(name: String, table: Table)] = []
    for index in 0..<rocksdb_livefiles_count(list) {
      guard let name = rocksdb_livefiles_name(list, index),
        let family = rocksdb_livefiles_column_family_name(list, index),
        let table = Database.table(String(cString: family))
      else { continue }
      // RocksDB puts a slash in front.
      files.append((String(String(cString: name).drop { $0 == "/" }), table))
    }
    return files
  }
}

extension TableFiles {
  /// The damage of a table file; nil when it is whole, or gone because it was merged with others meanwhile.
  static func problem(_ path: String) -> String? {
    if let last = lastByteOfProperties(path), claimsIndex(last) { return indexProblem }
    var reason = [CChar](repeating: 0, count: 1 << 10)
    guard rocks_table_check(path, &reason, reason.count) != 0 else { return nil }
    guard access(path, F_OK) == 0 else { return nil }
    return String(decoding: reason.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }
}
