internal import Json
internal import ModuleHost

/// A file that the host holds open. Its owner closes it once.
struct HostFile: Sendable {
  private let number: Int64

  /// Opens the file to read and write, or creates it for this user alone.
  init(opening path: String) throws(HostFailure) {
    number = try Self.decimal(HostQuestion.ask("open", path: path))
  }

  /// Opens or creates the file, and locks it until it is closed.
  init(locking path: String) throws(HostFailure) {
    number = try Self.decimal(HostQuestion.ask("lock", path: path))
  }

  /// Returns fewer bytes at the file's end.
  func read(_ count: Int, at offset: Int64) throws(HostFailure) -> [UInt8] {
    try ask("read", [("offset", .integer(offset)), ("count", .integer(Int64(count)))])
  }

  func write(_ bytes: [UInt8], at offset: Int64) throws(HostFailure) {
    try ask("write", [("offset", .integer(offset))], data: bytes)
  }

  func size() throws(HostFailure) -> Int64 { try Self.decimal(ask("size")) }

  func truncate(to size: Int64) throws(HostFailure) {
    try ask("truncate", [("size", .integer(size))])
  }

  func sync() throws(HostFailure) { try ask("sync") }

  func close() { _ = try? ask("close") }

  /// Returns once the names in the directory of the file `path` are on disk.
  static func syncDirectory(of path: String) throws(HostFailure) {
    let separator = path.utf8.lastIndex { $0 == UInt8(ascii: "/") || $0 == UInt8(ascii: "\\") }
    let directory = separator.map { String(decoding: path.utf8[...$0], as: UTF8.self) }
    try HostQuestion.ask("sync_directory", path: directory ?? ".")
  }

  @discardableResult
  private func ask(_ operation: String, _ fields: [JsonMember] = [], data: [UInt8] = [])
    throws(HostFailure) -> [UInt8]
  {
    try HostQuestion.ask(operation, [("file", .integer(number))] + fields, data: data)
  }

  private static func decimal(_ answer: [UInt8]) -> Int64 {
    guard let number = JsonValue(parsing: answer)?.whole else {
      fatalError("the host's answer about a file is not a number")
    }
    return number
  }
}

extension HostQuestion {
  /// Puts a question about the file or directory at `path`.
  @discardableResult
  static func ask(_ operation: String, path: String, _ fields: [JsonMember] = [])
    throws(HostFailure) -> [UInt8]
  {
    try ask(operation, [("path", .string(path))] + fields)
  }
}
