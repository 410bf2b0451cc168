internal import Base
internal import CRocksDB
internal import CRocksReads

/// A RocksDB iterator over one table at one point in time. It stays on the thread that made it.
///
/// Before RocksDB 8.7, an iterator can drop a read error: at the first block of a level's next file (pull request 11782), and
/// when it skips a deleted range (11786). A scan would then omit rows and report success, so `hasRow` checks a count of failed
/// reads. A lookup of one key returns its error, and needs no guard.
///
/// Compactions have no such guard. Those of 7.8.3 need none, as `VersionSet::MakeInputIterator` builds an iterator without the
/// unchecked steps: they fail, keep their input, and RocksDB refuses writes until a restart. Those of 8.1 to 8.6
/// (`CompactionMergingIterator`) can lose rows, so do not build with these versions.
struct Cursor: ~Copyable {
  private let database: Database
  private let table: Table
  /// Reads that failed on this thread, now and when this began: the iterator itself may forget one
  /// (`Clib/CRocksReads`).
  private let failed = rocks_reads_failed()!
  private let failedBefore = rocks_reads_failed().pointee
  private let iterator: OpaquePointer
  private let options: OpaquePointer
  /// The bounds must stay where they are as long as the iterator lives.
  private let bounds: UnsafeMutableRawBufferPointer

  /// `family`: where the rows of `table` stand.
  init(
    _ database: Database, _ family: OpaquePointer, named table: Table, lower: [UInt8],
    upper: [UInt8]?, bulk: Bool, onePrefix: Bool
  ) {
    self.database = database
    self.table = table
    options = rocksdb_readoptions_create()!
    bounds = .allocate(byteCount: lower.count + (upper?.count ?? 0) + 1, alignment: 1)
    bounds.copyBytes(from: lower)
    let base = bounds.baseAddress!.assumingMemoryBound(to: CChar.self)
    if !lower.isEmpty { rocksdb_readoptions_set_iterate_lower_bound(options, base, lower.count) }
    if let upper {
      UnsafeMutableRawBufferPointer(rebasing: bounds[lower.count...]).copyBytes(from: upper)
      rocksdb_readoptions_set_iterate_upper_bound(options, base + lower.count, upper.count)
    }
    rocksdb_readoptions_set_verify_checksums(options, 1)
    if onePrefix {
      rocksdb_readoptions_set_prefix_same_as_start(options, 1)
    } else {
      rocksdb_readoptions_set_total_order_seek(options, 1)
    }
    // Readahead is left to the kernel. With `readahead_size` RocksDB uses a buffer of its own, ignores a short read
    // into it, and aborts on a truncated file.
    if bulk { rocksdb_readoptions_set_fill_cache(options, 0) }
    iterator = rocksdb_create_iterator_cf(database.handle, options, family)!
  }

  deinit {
    rocksdb_iter_destroy(iterator)
    rocksdb_readoptions_destroy(options)
    bounds.deallocate()
  }

  private var isValid: Bool { rocksdb_iter_valid(iterator) != 0 }

  /// False at the end. Throws the error that ended the iterator, or should have.
  func hasRow() throws(Fault) -> Bool {
    if failed.pointee == failedBefore, isValid { return true }
    do throws(RocksError) {
      try checked { rocksdb_iter_get_error(iterator, $0) }
      if failed.pointee != failedBefore {
        throw RocksError(text: String(cString: rocks_reads_reason()))
      }
    } catch {
      // Told: a scan around this one is not concerned.
      failed.pointee = failedBefore
      throw error.fault(in: table)
    }
    return isValid
  }
  func seek(_ key: [UInt8]) {
    key.withUnsafeBytes { rocksdb_iter_seek(iterator, $0.chars, $0.count) }
  }
  func seekBackwards(_ key: [UInt8]) {
    key.withUnsafeBytes { rocksdb_iter_seek_for_prev(iterator, $0.chars, $0.count) }
  }
  func seekToLast() { rocksdb_iter_seek_to_last(iterator) }
  // RocksDB aborts on a step of an iterator that has failed or ended. The cursor stays as it is, for `hasRow` to report.
  func next() { if isValid { rocksdb_iter_next(iterator) } }
  func previous() { if isValid { rocksdb_iter_prev(iterator) } }

  var key: UnsafeRawBufferPointer {
    var count = 0
    let bytes = rocksdb_iter_key(iterator, &count)
    return UnsafeRawBufferPointer(start: bytes, count: count)
  }
  var value: UnsafeRawBufferPointer {
    var count = 0
    let bytes = rocksdb_iter_value(iterator, &count)
    return UnsafeRawBufferPointer(start: bytes, count: count)
  }
}
