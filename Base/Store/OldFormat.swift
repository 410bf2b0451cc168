internal import Base
internal import Glibc
internal import Report

/// A data directory of format 1, in which all rows stand in RocksDB and RocksDB writes the log.
///
/// Its rows stay where they are and are read from there. What is written from then on an older program cannot read; a copy from
/// before, made of hard links, stays for whoever wants to go back.
struct OldFormat {
  private static let name = "format-1"
  private let directory: DataDirectory
  private let options: StoreOptions

  init(_ directory: DataDirectory, _ options: StoreOptions) {
    self.directory = directory
    self.options = options
  }

  /// Makes the copy, unless the last start did and ended before it could say so.
  func keep() throws(Fault) {
    let database: Database
    do throws(RocksError) {
      database = try Database.openOld(directory.database, options)
    } catch { throw error.fault }
    defer { database.shut() }
    let sequence = database.sequence
    var target = directory.path + "/" + OldFormat.name
    var number = 1
    while directory.exists(target) {
      if case .found(let mark)? = try? MarkFinding.read(target + "/" + HeadMark.headFile),
        mark.sequence == sequence
      {
        return
      }
      number += 1
      target = "\(directory.path)/\(OldFormat.name).\(number)"
    }
    let began = Timestamp.now()
    try makeCopy(target) { (unfinished) throws(Fault) in
      let copy = try DataDirectory(unfinished, create: false)
      try database.copy(to: copy.database)
      try copy.finishCopy(
        of: directory.path, sequence: sequence, taken: began, Store.filesInBackups)
    }
    options.onNote(
      "\(directory.path) is in format 2 from now on; \(target) is a backup in format 1, for an older program. Remove it when "
        + "you do not need it any more: it uses more space the longer it stays")
  }
}
