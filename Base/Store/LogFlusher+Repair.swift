internal import Base
internal import Runs

// The steps of a repair that change files of runs. On the settler's thread, while no rows move.
extension LogFlusher {
  func salvage(_ file: UInt64) throws(Fault) -> [DamagedRun] {
    guard use[file] != nil else { return [] }
    return try rewrite([file]).map { DamagedRun(piece: $0) }
  }

  func replace(_ repairs: [(run: DamagedRun, rows: [Row])]) throws(Fault) -> [DamagedRun] {
    var replaced: [DamagedRun] = []
    try changeRuns { (database, changes, writer) throws(Fault) in
      for (run, rows) in repairs {
        var isCurrent = false
        try database.eachPiece(run.table, from: run.low, to: run.end) { piece in
          isCurrent = piece == run.piece
          return false
        }
        guard isCurrent, let shared = run.sharedBytes else { continue }
        // A key is in a run or in RocksDB, never in both.
        for row in rows where try !database.holds(run.table, row.key) {
          if writer == nil { writer = try makeWriter() }
          try writer?.add(run.table, row, shared: shared, cut: Packing.cut(run.table))
        }
        writer?.endRun()
        try changes.change(run.piece) { _ in [] }
        replaced.append(run)
      }
    }
    return replaced
  }
}

extension Database {
  fileprivate func holds(_ table: Table, _ key: [UInt8]) throws(Fault) -> Bool {
    do throws(RocksError) { return try size(table, key: key) != nil } catch {
      throw error.fault(in: table)
    }
  }
}
