public import Base
internal import CRocksDB
internal import DiskFiles
internal import Glibc
internal import NodeLog
internal import Report
internal import Runs

/// Numbers of a store, for metrics and `status`.
public struct StoreFigures: Sendable {
  public var batches: UInt64 = 0
  public var sets: UInt64 = 0
  public var operations: UInt64 = 0
  public var bytes: UInt64 = 0
  /// Batches that were synced before they were answered.
  public var syncs: UInt64 = 0
  public var refusedSets: UInt64 = 0
  /// Operations that were ever written, and that are known to be on disk.
  public var writtenSequence: UInt64 = 0
  public var syncedSequence: UInt64 = 0
  /// Bytes of rows in memory that are on their way into files: of the log and of RocksDB.
  public var memtableBytes = 0
  /// Bytes of files with rows, of RocksDB and of runs.
  public var tableBytes = 0
  public var cacheBytes = 0
  public var pendingCompactionBytes = 0
  public var runningCompactions = 0
  public var runningFlushes = 0
  public var backgroundErrors = 0
  /// RocksDB holds writes back because compaction is behind.
  public var writesStopped = false
  public var diskFree = 0
  public var diskTotal = 0
  /// Why writes are refused now, nil when they are not.
  public var problem: Fault?
}

extension Store {
  /// Free bytes of the volume; 0 when the kernel does not say.
  public func diskFree() -> Int {
    let free = Volume(path)?.free
    committer.lastFree.withLock { $0 = free ?? .max }
    return free ?? 0
  }

  /// Free bytes of the volume at the last write or `diskFree`. It costs no system call.
  public var lastDiskFree: Int { committer.lastFree.withLock { $0 } }

  /// Begins to give back the space of deleted rows if the volume is near `disk.min_free`. Otherwise that waits until writes
  /// fill a segment of the log, and a full volume refuses those. The node calls this once a second.
  public func reclaimIfShort() {
    let spare = diskFree() - options.minFreeBytes
    if spare < options.minFreeBytes / 4 { committer.flushDeletions() }
    // On a volume that is nearly full, the log needs its spare files to go on writing.
    if spare < 0, diskFree() > max(options.minFreeBytes / 2, 2 * options.logSegmentBytes) {
      log.removeSpareFiles()
    }
    // Below the limit, files with fewer deleted rows are worth rewriting.
    if !wasShort.withLock({ exchange(&$0, with: spare < 0) }), spare < 0 { logFlusher.look() }
  }

  /// Begins to give back the space of deleted records if they take `leastBytes` in files. On a quiet node their deletion would
  /// stay in the log's open segment. Does not wait, and costs nothing unless something was written since the last call.
  public func reclaimDeleted(leastBytes: Int) {
    let written: UInt64 = committer.figures.withLock { $0.written }
    guard log.unflushedCount == 1, reclaimedAt.withLock({ exchange(&$0, with: written) }) != written
    else { return }
    read { store in
      var bytes: Int = 0
      for range in store.log.unflushed.segments.first?.deletedRanges(.records) ?? [] {
        try? store.database.eachPiece(.records, from: range.from, to: range.to) { piece in
          bytes += Int(piece.live)
          return bytes < leastBytes
        }
        if bytes >= leastBytes { return store.committer.flushDeletions() }
      }
    }
  }

  /// Frees the memory that only speeds up further writes.
  public func releaseSpareMemory() { log.releaseSpareMemory() }

  /// Why a write would be refused now: the disk is below `disk.min_free` or writing has failed. For
  /// `/readyz`.
  public func writeProblem() -> Fault? {
    let figures = committer.figures.withLock { $0 }
    if let fault = figures.failed ?? figures.problem { return fault }
    guard options.minFreeBytes > 0 else { return nil }
    let free = diskFree()
    guard free < options.minFreeBytes else { return nil }
    return Fault(
      .diskFull, "\(path): \(free) bytes free, less than disk.min_free (\(options.minFreeBytes))")
  }

  /// The sequence number up to which all writes are known to be on disk. Cheap.
  public var syncedSequence: UInt64 { committer.figures.withLock { $0.synced } }

  /// Bytes of all files of the store. Walks the directory.
  public func diskUsed() -> Int {
    var sum = 0
    for part in [directory.database, directory.log, directory.runs] {
      for name in listDirectory(part) {
        var facts = stat()
        if stat(part + "/" + name, &facts) == 0 { sum += Int(facts.st_blocks) * 512 }
      }
    }
    return sum
  }

  public func figures() -> StoreFigures {
    let counted = committer.figures.withLock { $0 }
    var out = StoreFigures()
    out.batches = counted.batches
    out.sets = counted.sets
    out.operations = counted.operations
    out.bytes = counted.bytes
    out.syncs = counted.syncs
    out.refusedSets = counted.refused
    out.writtenSequence = counted.written
    out.syncedSequence = counted.synced
    out.memtableBytes = sum("rocksdb.cur-size-all-mem-tables") + log.unflushedBytes
    out.tableBytes = sum("rocksdb.live-sst-files-size") + logFlusher.runBytes
    out.pendingCompactionBytes = sum("rocksdb.estimate-pending-compaction-bytes")
    out.cacheBytes = figure("rocksdb.block-cache-usage", .records) + runs.cachedBytes
    out.runningCompactions = figure("rocksdb.num-running-compactions", .meta)
    out.runningFlushes = figure("rocksdb.num-running-flushes", .meta)
    out.backgroundErrors = figure("rocksdb.background-errors", .meta)
    out.writesStopped = figure("rocksdb.is-write-stopped", .meta) != 0
    if let volume = Volume(path) {
      out.diskFree = volume.free
      out.diskTotal = volume.total
    }
    out.problem = writeProblem()
    return out
  }

  private func sum(_ name: String) -> Int {
    let database = database
    return Table.allCases.reduce(0) { $0 + database.figure(name, $1) }
  }

  private func figure(_ name: String, _ table: Table) -> Int { database.figure(name, table) }

  /// Bytes in files of the rows in `from ..< to`, about; rows that are still in memory are not counted.
  public func approximateSize(_ table: Table, from: [UInt8], to: [UInt8]) -> Int {
    var bytes = database.approximateSize(table, from: from, to: to)
    if Packing.concerns(table, from: from, to: to) {
      try? database.eachPiece(table, from: from, to: to) { piece in
        bytes += Int(piece.live)
        return true
      }
    }
    return bytes
  }

  /// Gives back the room of deleted rows in `from ..< to` (nil: the ends of the table) by rewriting the
  /// files. Call after the deletion is committed, inside `upkeep`. (The store does it by itself too; this does it now.)
  public func compact(_ table: Table, from: [UInt8]? = nil, to: [UInt8]? = nil) {
    try? flushSegments()
    database.compact(table, from: from, to: to)
    logFlusher.perform { [logFlusher] in logFlusher.reclaim(table, from: from ?? [], to: to) }
  }

  /// Moves all that was written so far from the log to files. Blocks; inside `upkeep`.
  public func flush() throws(Fault) {
    try flushSegments()
    do throws(RocksError) { try database.flushAll() } catch { throw error.fault }
  }

  func flushSegments() throws(Fault) { try logFlusher.wait(for: try committer.seal()) }
}
