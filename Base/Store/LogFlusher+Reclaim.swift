internal import Base
internal import DiskFiles
internal import Runs

// Rows are never merged, so a file keeps the room of its deleted rows until it is written anew without them.

extension LogFlusher {
  /// Files fewer than this are not worth a new one for their size alone.
  private static let manySmallFiles = 16

  /// Writes the rest of files that are less than half in use, or small and many, to one new file.
  /// - Returns: whether there were any.
  func reclaim() -> Bool { alone { reclaimSome() } }

  private func reclaimSome() -> Bool {
    let most = UInt64(options.logSegmentBytes)
    // A file is worth writing anew for half of its bytes, and for a tenth when room is short.
    let share: UInt64 = isShortOfSpace ? 9 : 5
    let files = use.filter { !stuck.contains($0.key) }
    let small = files.filter { $0.value.live < most / 8 }
    let isMany = small.count >= LogFlusher.manySmallFiles
    var bytes: UInt64 = 0
    let chosen = files.filter {
      isMany && small[$0.key] != nil || $0.value.live * 10 < $0.value.total * share
    }
    .sorted { $0.value.live < $1.value.live }
    .prefix { file in
      defer { bytes += file.value.live }
      return bytes + file.value.live <= 2 * most || bytes == 0
    }
    if chosen.isEmpty { return false }
    // Room that cannot be won now: settling the next segment finds out why, and tells.
    _ = try? rewrite(chosen.map(\.key))
    return chosen.contains { use[$0.key] == nil }
  }

  private var isShortOfSpace: Bool {
    options.minFreeBytes > 0 && (Volume(files.directory)?.free ?? .max) < options.minFreeBytes
  }

  /// Writes files with deleted rows anew that have keys of `from ..< to`.
  func reclaim(_ table: Table, from: [UInt8], to: [UInt8]?) {
    let holding = use.filter { $0.value.live < $0.value.total && !stuck.contains($0.key) }.keys
      .sorted()
      .filter { file in
        let entries = (try? files.entries(file)) ?? []
        return entries.contains { entry in
          entry.table == table && !entry.last.lexicographicallyPrecedes(from)
            && to.map { entry.first.lexicographicallyPrecedes($0) } ?? true
        }
      }
    for file in holding { _ = alone { try? rewrite([file]) } }
  }

  /// Moves the readable pieces of files to a new file, and returns the damaged pieces.
  func rewrite(_ victims: [UInt64]) throws(Fault) -> [RunPiece] {
    var damaged: [RunPiece] = []
    try changeRuns { (database, changes, writer) throws(Fault) in
      let pieces = try pieces(of: victims, database)
      var key: [UInt8] = []
      for (at, piece) in pieces.enumerated() {
        let run: Run
        do throws(Fault) { run = try files.run(piece.place, keep: false) } catch {
          guard error.code == .damaged else { throw error }
          // It stays where it is: no run may hold rows of both sides.
          writer?.endRun()
          stuck.insert(piece.place.file)
          damaged.append(piece)
          continue
        }
        for row in run.first(atOrAfter: piece.low)..<run.count where !piece.isDeleted(row) {
          run.read(row, key: &key)
          guard key.lexicographicallyPrecedes(piece.end) else { break }
          if writer == nil { writer = try makeWriter() }
          try writer?.add(piece.table, run, row, cut: Packing.cut(piece.table))
        }
        // Runs that stay apart in the index may have others between them.
        if at + 1 == pieces.count || !isNeighbour(pieces[at + 1], of: piece, database) {
          writer?.endRun()
        }
        try changes.change(piece) { _ in [] }
      }
    }
    return damaged
  }

  /// Syncs the file that `body` writes, then commits its changes of the index, then removes the files that are dead.
  func changeRuns(
    _ body: (Database, inout RunChanges, inout RunWriter?) throws(Fault) -> Void
  ) throws(Fault) {
    let number = nextFile
    var isNamed = false
    do throws(Fault) {
      let database = current.value
      var changes = RunChanges(use)
      var writer: RunWriter?
      try body(database, &changes, &writer)
      if let writer {
        let (entries, size) = try writer.finish()
        try syncDirectory(files.directory)
        changes.begin(
          writer.file, total: entries.reduce(0) { $0 + Int($1.place.bytes) }, size: size)
        for entry in entries { changes.add(RunPiece(entry)) }
      }
      let batch = FlushBatch(database)
      let dead = changes.move(to: batch, database)
      isNamed = true
      do throws(RocksError) { try batch.write(synced: true) } catch { throw error.fault }
      finish(changes.use, dead)
    } catch {
      if isNamed { doubt(since: number) } else { dropFiles(since: number) }
      throw error
    }
  }

  private func isNeighbour(_ next: RunPiece, of piece: RunPiece, _ database: Database) -> Bool {
    guard next.table == piece.table else { return false }
    let cursor = Cursor(pieces: database, piece.table)
    cursor.seek(piece.key)
    cursor.next()
    return ((try? cursor.hasRow()) ?? false) && cursor.key.elementsEqual(next.key)
  }

  /// The pieces that name these files, in order. For a file whose list is damaged the whole index is searched.
  private func pieces(of victims: [UInt64], _ database: Database) throws(Fault) -> [RunPiece] {
    var pieces: [RunPiece] = []
    for file in victims {
      let entries: [RunEntry]
      do throws(Fault) { entries = try files.entries(file) } catch {
        guard error.code == .damaged else { throw error }
        for table in Table.allCases {
          try database.eachPiece(table, from: [], to: nil) { piece in
            if piece.place.file == file { pieces.append(piece) }
            return true
          }
        }
        continue
      }
      for entry in entries {
        // A run's pieces begin within its keys. Without these bounds, each seek would pass all deleted pieces of a long log.
        let first = RunPiece.key(entry.table, entry.first)
        let cursor = Cursor(
          database, database.runs, named: entry.table, lower: first,
          upper: RunPiece.key(entry.table, entry.last + [0]), bulk: false, onePrefix: false)
        cursor.seek(first)
        while try cursor.hasRow() {
          let piece = try RunPiece(key: cursor.key, value: cursor.value)
          if piece.place == entry.place { pieces.append(piece) }
          cursor.next()
        }
      }
    }
    return pieces.sorted { $0.key.lexicographicallyPrecedes($1.key) }
  }
}
