internal import Base
internal import CRocksDB
internal import CRocksReads
internal import Glibc
internal import Report

/// An open RocksDB with its column families: one per table (`meta` is RocksDB's "default"), and the index of runs.
final class Database: @unchecked Sendable {
  let handle: OpaquePointer
  /// RocksDB's directory.
  let path: String
  private let families: [OpaquePointer]
  /// By table; nil when a read-only look found no such column family.
  private let byTable: [OpaquePointer?]
  private let runFamily: OpaquePointer?
  private let shared: SharedOptions
  private let directWrites: Bool

  static let runFamilyName = "runs"
  static func familyName(_ table: Table) -> String { table == .meta ? "default" : "\(table)" }

  func family(_ table: Table) -> OpaquePointer {
    guard let found = byTable[Int(table.rawValue)] else {
      invariantFailure("table \(table) is not open")
    }
    return found
  }

  /// The index of runs (`RunIndex`).
  var runs: OpaquePointer {
    guard let runFamily else { invariantFailure("the index of runs is not open") }
    return runFamily
  }

  var hasRuns: Bool { runFamily != nil }

  func has(_ table: Table) -> Bool { byTable[Int(table.rawValue)] != nil }

  /// Opens the database for reading, with its log as far as that is whole. Changes nothing on disk.
  static func look(_ path: String, _ options: StoreOptions) throws(RocksError) -> Database {
    try Database(path, options, readOnly: true, names: try familyNames(path, options))
  }

  /// `directWrites`: the file system can write past the page cache.
  static func open(
    _ path: String, _ options: StoreOptions, directWrites: Bool
  ) throws(RocksError) -> Database {
    try Database(
      path, options, readOnly: false, directWrites: directWrites,
      names: Table.allCases.map { familyName($0) } + [runFamilyName])
  }

  /// Opens a database with the column families that programs of format 1 knew, and no other.
  static func openOld(_ path: String, _ options: StoreOptions) throws(RocksError) -> Database {
    let names = try familyNames(path, options)
    let database = try Database(path, options, readOnly: false, names: names)
    // A first start that was killed may have made the index.
    if let family = database.runFamily {
      try checked { rocksdb_drop_column_family(database.handle, family, $0) }
    }
    return database
  }

  private static func familyNames(
    _ path: String, _ options: StoreOptions
  ) throws(RocksError) -> [String] {
    let shared = SharedOptions(options, path)
    var count = 0
    let list = try checked { rocksdb_list_column_families(shared.database, path, &count, $0) }
    guard let list else { return [] }
    defer { rocksdb_list_column_families_destroy(list, count) }
    return (0..<count).map { String(cString: list[$0]!) }
  }

  init(
    _ path: String, _ options: StoreOptions, readOnly: Bool, directWrites: Bool = false,
    names: [String]
  ) throws(RocksError) {
    let shared = SharedOptions(options, path)
    // Tables are written once and seldom read: in the page cache they push out pages that are read, and copying them there cost
    // as much as all else of a flush.
    if directWrites {
      rocksdb_options_set_use_direct_io_for_flush_and_compaction(shared.database, 1)
    }
    self.shared = shared
    self.directWrites = directWrites
    var made = [OpaquePointer?](repeating: nil, count: names.count)
    var each: [OpaquePointer?] = names.map { $0 == "records" ? shared.records : shared.others }
    let texts = names.map { $0.withCString { strdup($0) } }
    defer { texts.forEach { free($0) } }
    var pointers = texts.map { UnsafePointer<CChar>($0) }
    let opened = try checked { error in
      readOnly
        ? rocksdb_open_for_read_only_column_families(
          shared.database, path, Int32(names.count), &pointers, &each, &made, 0, error)
        : rocksdb_open_column_families(
          shared.database, path, Int32(names.count), &pointers, &each, &made, error)
    }
    guard let opened else { throw RocksError(text: "RocksDB gave no database for \(path)") }
    handle = opened
    self.path = path
    families = made.compactMap { $0 }
    byTable = Table.allCases.map { table in
      names.firstIndex(of: Database.familyName(table)).flatMap { made[$0] }
    }
    runFamily = names.firstIndex(of: Database.runFamilyName).flatMap { made[$0] }
  }

  deinit { shut() }

  /// Checkpoints under way. One may hang inside of RocksDB, which must then stay open.
  private let copying = Lock(0)
  private var isShut = false

  /// Closes the database. Nothing may touch it afterwards.
  func shut() {
    if isShut { return }
    isShut = true
    // The database stays open until the process ends; the files on disk are whole, as after every end.
    if copying.withLock({ $0 }) > 0 { return }
    for family in families { rocksdb_column_family_handle_destroy(family) }
    rocksdb_close(handle)
  }

  /// Opens the same database, once this one is shut.
  func openedAnew(_ options: StoreOptions) throws(RocksError) -> Database {
    try Database.open(path, options, directWrites: directWrites)
  }

  /// A copy in the new directory `target`: tables only, no log to replay.
  func checkpoint(to target: String) throws(RocksError) {
    copying.withLock { $0 += 1 }
    defer { copying.withLock { $0 -= 1 } }
    let maker = try checked { rocksdb_checkpoint_object_create(handle, $0) }
    defer { rocksdb_checkpoint_object_destroy(maker) }
    try checked { rocksdb_checkpoint_create(maker, target, 0, $0) }
  }

  /// Sequence number of the last write.
  var sequence: UInt64 { rocksdb_get_latest_sequence_number(handle) }
}

/// RocksDB's option objects; they must outlive the database.
///
/// The release bundles Debian 12's RocksDB 7.8.3, which is built with assertions. Before you change an option or the version,
/// check these later fixes from RocksDB's HISTORY.md (up to 11.7). Each line says why the fault spares the store on 7.8.3.
///
/// - 8.7, a failed flush deletes the output of a concurrent one: with two background jobs, one flush runs at a time.
/// - 8.7, the rate limiter stops granting requests: no rate limit is set.
/// - 9.4, a checkpoint links a log that is not synced: a backup pauses writes to RocksDB, and flushes its tables first.
/// - 9.5, a failed write of a new manifest deletes the valid one: 7.8.3 stops deleting files after such an error. 8.9 (Ubuntu
///   24.04) has neither protection, so a write that fails while a manifest of 64 MiB is replaced can leave it unable to open.
/// - 9.5, `SeekForPrev` misses rows with partitioned filters: the filters are not partitioned.
/// - 9.10, a compaction drops a key under a snapshot at sequence 0: the store takes no snapshots.
/// - 10.9, a checkpoint waits for ever for a purge of files: `Database.copy` wakes it with a flush.
/// - 11.6, closing a read-only database deletes live files: 7.8.3 purges files only in a database that is open for writing.
///
/// The other fixes concern unused features: transactions, merges, `MultiGet`, ingestion, timestamps, blob files, asynchronous
/// I/O, atomic flushes and other compaction styles.
///
/// A block's checksum does not cover its position, so a valid block that the disk returns from the wrong place passes. Table
/// format 6 (RocksDB 8.6) detects that, but 7.8.3 cannot read it.
final class SharedOptions {
  let database: OpaquePointer
  let records: OpaquePointer
  let others: OpaquePointer
  private let cache: OpaquePointer
  private let limiter: OpaquePointer?

  init(_ options: StoreOptions, _ path: String) {
    // Runs have the other half.
    cache = rocksdb_cache_create_lru(options.blockCacheBytes / 2)
    database = SharedOptions.base()
    // The store itself opens the database anew when there is room (`Outage`).
    rocks_errors_keep(UnsafeMutableRawPointer(database))
    rocksdb_options_set_create_if_missing(database, options.createIfMissing ? 1 : 0)
    rocksdb_options_set_create_missing_column_families(database, 1)
    // Every table is opened, so its footer and index are checked, before the store serves.
    rocksdb_options_set_max_open_files(database, -1)
    rocksdb_options_set_max_file_opening_threads(database, 4)
    // Replay stops at the first record that is not whole; the head mark then decides whether that was a torn tail or damage.
    // The stricter modes refuse after every power cut that tore unsynced pages, the laxer one serves records behind a hole.
    rocksdb_options_set_wal_recovery_mode(database, Int32(rocksdb_point_in_time_recovery))
    rocksdb_options_set_max_total_wal_size(database, UInt64(Limits.walBytes))
    // The kernel starts writing early, so that a sync has little left to do.
    rocksdb_options_set_wal_bytes_per_sync(database, 1 << 20)
    rocksdb_options_set_bytes_per_sync(database, 1 << 20)
    rocksdb_options_set_max_background_jobs(database, 2)
    rocksdb_options_set_max_manifest_file_size(database, 64 << 20)
    // One writer: no need for a memtable that many may fill at once.
    rocksdb_options_set_allow_concurrent_memtable_write(database, 0)
    let notes: String = options.writesNotes ? path + "/LOG" : ""
    rocks_notes_write(UnsafeMutableRawPointer(database), notes, 4 << 20)
    rocksdb_options_set_stats_dump_period_sec(database, 0)
    rocksdb_options_set_stats_persist_period_sec(database, 0)
    if options.compactionBytesPerSecond > 0 {
      limiter = rocksdb_ratelimiter_create(Int64(options.compactionBytesPerSecond), 100_000, 10)
      rocksdb_options_set_ratelimiter(database, limiter)
    } else {
      limiter = nil
    }
    // The index knows each block's first key: a read loads no block it needs nothing from.
    records = SharedOptions.family(memtable: options.memtableBytes, cache, index: 3)
    // One channel is one prefix: a filter over it spares a look into most files.
    rocksdb_options_set_prefix_extractor(records, rocksdb_slicetransform_create_fixed_prefix(16))
    others = SharedOptions.family(memtable: options.memtableBytes / 4, cache, index: 0)
  }

  private static func base() -> OpaquePointer {
    let options = rocksdb_options_create()!
    rocksdb_options_set_paranoid_checks(options, 1)
    rocksdb_options_set_skip_checking_sst_file_sizes_on_db_open(options, 0)
    return options
  }

  /// `index`: RocksDB's index type, 0 binary search, 3 binary search with first keys.
  private static func family(
    memtable: Int, _ cache: OpaquePointer, index: Int32
  ) -> OpaquePointer {
    let options = base()
    rocksdb_options_set_write_buffer_size(options, max(memtable, 64 << 10))
    rocksdb_options_set_max_write_buffer_number(options, 3)
    rocksdb_options_set_level_compaction_dynamic_level_bytes(options, 1)
    // Payloads are ciphertext: nothing to gain.
    rocksdb_options_set_compression(options, Int32(rocksdb_no_compression))
    let blocks = rocksdb_block_based_options_create()!
    rocksdb_block_based_options_set_block_size(blocks, 16 << 10)
    rocksdb_block_based_options_set_block_cache(blocks, cache)
    rocksdb_block_based_options_set_filter_policy(blocks, rocksdb_filterpolicy_create_ribbon(10))
    rocksdb_block_based_options_set_format_version(blocks, 5)
    rocksdb_block_based_options_set_index_type(blocks, index)
    // XXH3 over every block.
    rocksdb_block_based_options_set_checksum(blocks, 4)
    rocksdb_options_set_block_based_table_factory(options, blocks)
    rocksdb_block_based_options_destroy(blocks)
    return options
  }

  deinit {
    rocksdb_options_destroy(database)
    rocksdb_options_destroy(records)
    rocksdb_options_destroy(others)
    if let limiter { rocksdb_ratelimiter_destroy(limiter) }
    rocksdb_cache_destroy(cache)
  }
}
