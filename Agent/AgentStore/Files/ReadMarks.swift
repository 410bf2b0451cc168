internal import Base
internal import Glibc
internal import MLSCrypto

/// How far a program has come in the messages that stand in the directory. Each change is one small write in place, which a
/// transaction would take ten times as long for. The relay knows as much: nothing here is sealed.
///
/// The file `agent.read` has records of 32 bytes: a digest of the name (16), then the value (16).
final class ReadMarks {
  static let valueBytes = 16
  private static let keyBytes = 16
  private static let recordBytes = keyBytes + valueBytes
  private static let none = [UInt8](repeating: 0, count: recordBytes)

  private let path: String
  /// Negative until there is something to write.
  private var file: Int32
  private var records: [[UInt8]] = []
  private var places: [ExactText: Int] = [:]

  init(_ path: String) {
    self.path = path
    file = Glibc.open(path, O_RDWR | O_CLOEXEC)
    if file < 0 { return }
    var record = ReadMarks.none
    while pread(file, &record, record.count, records.count * record.count) == record.count {
      records.append(record)
    }
  }

  deinit { if file >= 0 { close(file) } }

  private func place(_ name: String) -> Int? {
    if let known = places[ExactText(name)] { return known }
    let key = CipherSuite.x25519Aes128Ed25519.hash(Array(name.utf8)).prefix(ReadMarks.keyBytes)
    let found = records.firstIndex { $0.prefix(ReadMarks.keyBytes) == key }
    places[ExactText(name)] = found
    return found
  }

  func value(_ name: String) -> [UInt8]? {
    place(name).map { Array(records[$0].dropFirst(ReadMarks.keyBytes)) }
  }

  /// nil: forgets the name.
  func put(_ name: String, _ value: [UInt8]?) throws(Fault) {
    let known = place(name)
    guard let value else {
      if let known { try write(ReadMarks.none, at: known) }
      places[ExactText(name)] = nil
      return
    }
    let key = known.map { records[$0] } ?? CipherSuite.x25519Aes128Ed25519.hash(Array(name.utf8))
    let at = known ?? records.firstIndex(of: ReadMarks.none) ?? records.count
    try write(key.prefix(ReadMarks.keyBytes) + value, at: at)
    places[ExactText(name)] = at
  }

  private func write(_ record: [UInt8], at place: Int) throws(Fault) {
    if file < 0 { file = Glibc.open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600) }
    guard pwrite(file, record, record.count, place * record.count) == record.count else {
      throw Fault(
        errno == ENOSPC ? .diskFull : .internal, "\(path): \(String(cString: strerror(errno)))")
    }
    if place == records.count { records.append(record) } else { records[place] = record }
  }
}
