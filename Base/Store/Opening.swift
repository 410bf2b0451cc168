internal import Base
internal import DiskFiles
internal import Glibc
internal import NodeLog
internal import Report

/// The steps from a directory to an open database and its log.
struct Opening {
  let directory: DataDirectory
  let options: StoreOptions
  var notes: [String] = []
  private(set) var supportsDirectWrites = false

  init(directory: DataDirectory, options: StoreOptions) {
    self.directory = directory
    self.options = options
  }

  /// The format of a database, and how far it goes.
  private enum Finding {
    /// Made, but nothing was written yet.
    case new
    /// All is in RocksDB, up to this sequence.
    case format1(UInt64)
    /// Rows written behind the point are in the log.
    case current(LogPoint)
  }

  mutating func run() throws(Fault) -> (Database, NodeLog) {
    let head = try MarkFinding.read(directory.headMark)
    let synced = try MarkFinding.read(directory.syncMark)
    var finding = Finding.new
    var log: NodeLog?
    if directory.exists(directory.database + "/CURRENT") {
      if !options.acceptTornTail { try Manifest.check(directory.database) }
      try TableFiles.check(directory.database)
      // A look first: opening for writing would throw away the records behind the damage.
      finding = try look()
      var seen: UInt64 = 0
      switch finding {
      case .new: break
      case .format1(let sequence): seen = sequence
      case .current(let point):
        let found = try makeLog(after: point)
        log = found
        seen = found.point.sequence
      }
      try compare(seen, head: head, synced: synced)
    } else {
      try refuseLostDatabase(head, synced)
    }
    directory.removeSnapshots()
    if let free = Volume(directory.path)?.free, free < Limits.storeOpenBytes {
      throw Fault(
        .diskFull,
        "\(directory.path): \(free) bytes free, and opening needs \(Limits.storeOpenBytes)")
    }
    try BackupMark.dropManifest(in: directory.path)
    if case .format1 = finding { try OldFormat(directory, options).keep() }
    supportsDirectWrites = directory.supportsDirectWrites()
    let database: Database
    do throws(RocksError) {
      database = try Database.open(directory.database, options, directWrites: supportsDirectWrites)
    } catch {
      throw opened(error)
    }
    if let log { return (database, log) }
    var point = LogPoint()
    if case .format1 = finding { point.sequence = database.sequence }
    do throws(RocksError) { try stamp(database, point) } catch { throw opened(error) }
    return (database, try makeLog(after: point))
  }

  private func makeLog(after point: LogPoint) throws(Fault) -> NodeLog {
    try NodeLog(directory.log, after: point, segmentBytes: options.logSegmentBytes)
  }

  /// Looks at the database as it lies on disk, and changes nothing.
  private func look() throws(Fault) -> Finding {
    do throws(RocksError) {
      let database = try Database.look(directory.database, options)
      guard let found = try database.value(.meta, key: Store.formatKey) else {
        guard database.sequence == 0 || options.acceptTornTail else {
          throw RocksError(text: "Corruption: the format row is missing")
        }
        return database.sequence == 0 ? .new : .format1(database.sequence)
      }
      let format = try Opening.format(found)
      return format == 1 ? .format1(database.sequence) : .current(try FlushedPoint.read(database))
    } catch {
      throw opened(error)
    }
  }

  static func format(_ row: [UInt8]) throws(RocksError) -> UInt32 {
    guard row.count == 4 else { throw RocksError(text: "Corruption: the format row is malformed") }
    let format = UInt32(bigEndianBytes: row)
    if format > Store.format { throw RocksError(text: newer(format), isNewerFormat: true) }
    return format
  }

  private static func newer(_ format: UInt32) -> String {
    "made by a newer Posthouse: format \(format), this program knows \(Store.format)"
  }

  private func opened(_ error: RocksError) -> Fault {
    if error.isNewerFormat {
      return Fault(.unimplemented, "\(directory.path) was \(error.text)")
    }
    var fault = error.fault
    if StorageProblem(error.text).isMismatch {
      fault.code = .damaged
    }
    fault.detail = "\(directory.path) cannot be opened: \(fault.detail)"
    if fault.code == .damaged { fault.detail += ". Restore a backup" }
    return fault
  }

  private mutating func compare(
    _ seen: UInt64, head: MarkFinding, synced: MarkFinding
  ) throws(Fault) {
    try compare(seen, to: synced, file: HeadMark.syncFile, what: "was synced") { _ in true }
    let boot = BootID.current()
    let device = directory.device
    try compare(seen, to: head, file: HeadMark.headFile, what: "was acknowledged") {
      $0.boot == boot && $0.device == device
    }
  }

  private mutating func compare(
    _ seen: UInt64, to finding: MarkFinding, file: String, what: String,
    counts: (HeadMark) -> Bool
  ) throws(Fault) {
    switch finding {
    case .missing, .damaged:
      let state = finding == .missing ? "is missing" : "is damaged"
      try refuse(
        "\(file) \(state), so nothing tells whether the database (at sequence \(seen)) is complete")
    case .found(let mark):
      guard seen < mark.sequence, counts(mark) else { return }
      try refuse(
        "the log ends at sequence \(seen), before what \(what) (\(mark.sequence)): damage, not "
          + "a torn tail")
    }
  }

  private mutating func refuse(_ text: String) throws(Fault) {
    if options.acceptTornTail {
      notes.append("\(directory.path): \(text); accepted by archive.accept_torn_tail")
      return
    }
    throw Fault(
      .damaged,
      "\(directory.path): \(text). Restore a backup, or start once with archive.accept_torn_tail = true to give up what "
        + "is missing")
  }

  /// Refuses a directory without the file CURRENT, unless no database was ever here.
  private mutating func refuseLostDatabase(
    _ head: MarkFinding, _ synced: MarkFinding
  ) throws(Fault) {
    if directory.exists(directory.path + "/" + Store.restoreFolder) {
      throw Fault(
        .conflict, "\(directory.path) has an unfinished restore: run posthouse backup restore again"
      )
    }
    if directory.exists(directory.path + "/" + BackupMark.manifestName) {
      throw Fault(.conflict, "\(directory.path) is a backup: use posthouse backup restore")
    }
    var lost = listDirectory(directory.database).contains { $0.hasSuffix(".sst") }
    for finding in [head, synced] {
      if case .found(let mark) = finding, mark.sequence > 0 { lost = true }
      if case .damaged = finding { lost = true }
    }
    guard lost else {
      if !options.createIfMissing {
        throw Fault(.notFound, "\(directory.path) holds no database")
      }
      // The marks stand before the database does, so that a database without marks is always damage.
      let mark = HeadMark(sequence: 0, boot: BootID.current(), device: directory.device)
      _ = try MarkFile(directory.headMark, mark)
      _ = try MarkFile(directory.syncMark, mark)
      try directory.sync()
      return
    }
    throw Fault(
      .damaged,
      "\(directory.path): the marks tell of a database, but \(directory.database)/CURRENT is missing. "
        + "Restore a backup")
  }

  private func stamp(_ database: Database, _ point: LogPoint) throws(RocksError) {
    let batch = FlushBatch(database)
    let meta = database.family(.meta)
    batch.put(meta, Store.formatKey, bigEndianBytes(Store.format))
    batch.put(meta, FlushedPoint.key, FlushedPoint.value(point))
    try batch.write(synced: true)
  }
}
