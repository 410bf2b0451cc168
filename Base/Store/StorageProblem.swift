public import Base
internal import CRocksDB

/// The meaning of a RocksDB error for the node. RocksDB's codes do not leave this room; the text names the file.
/// Its C interface reports an error only as text, and this type alone reads that text.
enum StorageProblem: Equatable {
  /// No room for more data, on the volume or for this user: refuse, and go on when there is.
  case space(String)
  /// The file system takes no writes any more: likewise.
  case readOnly(String)
  /// A checksum or a structure is wrong, or a file cannot be read.
  case damaged(String)
  /// A sync or another system call failed: the state of the disk is unknown.
  case fatal(String)

  init(_ text: String) {
    let space = text.contains("No space left on device") || text.contains("Disk quota exceeded")
    let readOnly = text.contains("Read-only file system")
    let syncing =
      text.contains("fsync") || text.contains("fdatasync") || text.contains("sync_file_range")
    // A sync that fails has lost pages, whatever its reason. Pages of the log are gone for good; tables and manifests are
    // written anew.
    if (space || readOnly) && !(syncing && text.contains(".log")) {
      self = space ? .space(text) : .readOnly(text)
    } else if text.hasPrefix("Corruption") || text.contains("block checksum mismatch")
      || text.contains("While pread")
    {
      self = .damaged(text)
    } else {
      self = .fatal(text)
    }
  }

  /// Whether RocksDB found other tables or options than it was asked to open.
  var isMismatch: Bool {
    if case .fatal(let text) = self { text.hasPrefix("Invalid argument") } else { false }
  }

  /// For the answer to a read or an open.
  var fault: Fault {
    switch self {
    case .space(let text): Fault(.diskFull, text)
    case .readOnly(let text): Fault(.unavailable, text, reason: .readOnlyFileSystem)
    case .damaged(let text): Fault(.damaged, StorageProblem.naming(text))
    case .fatal(let text):
      Fault(.internal, text, reason: text.contains("Too many open files") ? .tooManyOpenFiles : nil)
    }
  }

  /// Puts the name of the damaged file in front, when the text has one.
  static func naming(_ text: String) -> String {
    let words = text.split { $0 == " " || $0 == ":" || $0 == "," }
    for word in words {
      guard let name = word.split(separator: "/").last else { continue }
      if isFileName(name) { return "file \(name) is damaged: \(text)" }
    }
    return text
  }

  /// Whether a word is the name of a file of the store, without its directory.
  static func isFileName(_ word: Substring) -> Bool {
    if word.contains("/") { return false }
    return word.hasPrefix("MANIFEST-") || [".sst", ".run", ".log"].contains { word.hasSuffix($0) }
  }
}

extension Fault {
  /// Writes are refused until the disk takes them again.
  var isDiskOutage: Bool { code == .diskFull || reason == .readOnlyFileSystem }
}

/// Calls a RocksDB function that reports by an allocated C string.
func checked<R>(
  _ call: (UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>) -> R
) throws(RocksError) -> R {
  var text: UnsafeMutablePointer<CChar>?
  let result = call(&text)
  if let text {
    defer { rocksdb_free(text) }
    throw RocksError(text: String(cString: text))
  }
  return result
}

struct RocksError: Error {
  var text: String
  /// The database has a format that this program does not know.
  var isNewerFormat = false
  var fault: Fault { StorageProblem(text).fault }

  /// For the answer to a read of `table`.
  func fault(in table: Table) -> Fault {
    var fault = fault
    if fault.code == .damaged { fault.detail += " (table \(table)). Restore a backup" }
    return fault
  }
}

extension UnsafeRawBufferPointer {
  /// As C's `const char *`. An empty buffer has no address; C never follows it then.
  var chars: UnsafePointer<CChar>? { baseAddress?.assumingMemoryBound(to: CChar.self) }
}

extension Store {
  /// The name of the file that a `.damaged` fault is about, if it tells one.
  public static func damagedFile(_ fault: Fault) -> String? {
    let words = fault.detail.split(separator: " ")
    return words.first { $0 == "CURRENT" || StorageProblem.isFileName($0) }.map(String.init)
  }
}
