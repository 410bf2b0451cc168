public import Base
internal import Report
internal import Runs

/// A run that fails its checksum. Its rows had keys in `low ..< end`.
public struct DamagedRun: Sendable {
  let piece: RunPiece

  public var table: Table { piece.table }
  public var low: [UInt8] { piece.low }
  public var end: [UInt8] { piece.end }

  /// Returns `rows` without the rows deleted here, if `rows` reproduce the run's checksum; else nil.
  public func restored(from rows: [Row]) -> [Row]? {
    guard let shared = sharedBytes, fits(rows), Run.sum(of: rows, shared: shared) == piece.place.sum
    else { return nil }
    return rows.indices.filter { !piece.isDeleted($0) }.map { rows[$0] }
  }

  /// Whether the keys ascend within the run's bounds.
  public func fits(_ rows: [Row]) -> Bool {
    rows.allSatisfy { row in
      row.key.count <= UInt16.max
        && row.key.withUnsafeBytes { piece.holds($0) && Packing.shared(table, $0) != nil }
    } && zip(rows, rows.dropFirst()).allSatisfy { $0.key.lexicographicallyPrecedes($1.key) }
  }

  var sharedBytes: Int? { low.withUnsafeBytes { Packing.shared(table, $0) } }
}

// Repair works below the log: it changes where rows are stored, so observers of the log see nothing.
extension Store {
  /// Names of the run files in which any read has met damage, and which are still in use.
  public var damagedRunFiles: [String] {
    runs.damaged.filter(logFlusher.isInUse).map(RunFiles.name)
  }

  public static func isRunFile(_ name: String) -> Bool { RunFiles.number(name) != nil }

  /// Moves the readable runs of a file to a new file, and returns the damaged runs. A file without any is removed. Blocks.
  public func salvage(_ name: String) throws(Fault) -> [DamagedRun] {
    guard let file = RunFiles.number(name) else { throw Fault(.badRequest, "\(name) has no runs") }
    return try onLogFlusher { (logFlusher) throws(Fault) in try logFlusher.salvage(file) }
  }

  /// Durably stores rows in place of damaged runs. The file of the runs is removed with its last run. Blocks.
  /// - Returns: the replaced runs. A run that has lost rows since `salvage` is left as it is.
  public func replace(_ repairs: [(run: DamagedRun, rows: [Row])]) throws(Fault) -> [DamagedRun] {
    guard repairs.allSatisfy({ $0.run.sharedBytes != nil && $0.run.fits($0.rows) }) else {
      throw Fault(.badRequest, "rows are out of order, or outside the damaged run")
    }
    // The rows may reflect deletions that are only in the log: a power cut must not undo these deletions.
    try write(WriteSet(), synced: true)
    return try onLogFlusher { (logFlusher) throws(Fault) in try logFlusher.replace(repairs) }
  }

  private func onLogFlusher(
    _ job: @escaping @Sendable (LogFlusher) throws(Fault) -> [DamagedRun]
  ) throws(Fault) -> [DamagedRun] {
    let result = Lock<Result<[DamagedRun], Fault>>(
      .failure(Fault(.draining, "the store is closed")))
    logFlusher.perform { [logFlusher] in
      let made = Result { () throws(Fault) in
        try logFlusher.pausing { () throws(Fault) in try job(logFlusher) }
      }
      result.withLock { $0 = made }
    }
    return try result.withLock { $0 }.get()
  }
}
