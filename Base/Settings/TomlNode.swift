public import Base
internal import CToml
internal import Glibc

/// A value of a TOML document, with its line.
public struct TomlNode: Sendable {
  public enum Value: Sendable, Equatable {
    case table
    case array
    case string(String)
    case integer(Int64)
    case float(String)
    case boolean(Bool)
    case time(unixSeconds: Int64)
    /// A date or a time without an offset from UTC.
    case localTime
  }

  /// The depth of tables and arrays; a deeper document is refused.
  private static let deepest: Int = 64

  /// The value's name in its table; empty for the document and in an array.
  public let key: String
  public let line: Int
  public let value: Value
  /// The members of a table, in the order of their keys, or the elements of an array.
  public let members: [TomlNode]

  /// Whether a key can be written without quotes.
  public static func isBare(_ key: String) -> Bool {
    !key.isEmpty
      && key.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "_-".contains($0)) }
  }

  /// Reads a document, also one with a byte-order mark or in UTF-16. Throws `bad_setting` with `name:line:column: why`.
  public init(_ saved: [UInt8], name: String) throws(Fault) {
    guard saved.count <= TomlDocument.maximumBytes else {
      throw Fault(.badSetting, "\(name) is larger than \(TomlDocument.maximumBytes) bytes")
    }
    guard var bytes = SavedText.utf8(saved) else {
      throw Fault(
        .badSetting, "\(name):1:1: it says that it is UTF-16, and is not: save it as UTF-8")
    }
    // Lines that end as on old Macs.
    if !bytes.contains(0x0a) { bytes = bytes.map { $0 == 0x0d ? 0x0a : $0 } }
    var out: UnsafeMutablePointer<UInt8>?
    var length = 0
    let failed = bytes.withUnsafeBytes { raw in
      ctoml_parse(
        raw.baseAddress?.assumingMemoryBound(to: CChar.self) ?? emptyText, raw.count, &out, &length)
    }
    guard let out else { throw Fault(.internal, "no memory to read \(name)") }
    defer { free(out) }
    let flat = UnsafeRawBufferPointer(start: out, count: length)
    if failed != 0 {
      let report = String(decoding: flat, as: UTF8.self)
      throw Fault(.badSetting, "\(name):\(TomlProblem.explain(report, in: bytes))")
    }
    do {
      var reader = ByteReader(flat)
      try self.init(&reader, depth: 0)
    } catch {
      throw Fault(.badSetting, "\(name):1:1: its tables and lists are nested too deeply")
    }
  }

  private init(_ reader: inout ByteReader, depth: Int) throws(ReadError) {
    guard depth <= Self.deepest else { throw .malformed }
    let type: UInt8 = try reader.byte()
    line = Int(try reader.littleEndian(UInt32.self))
    key = try Self.text(&reader)
    let text: String = try Self.text(&reader)
    let value: Value =
      switch type {
      case UInt8(ascii: "{"): .table
      case UInt8(ascii: "["): .array
      case UInt8(ascii: "s"): .string(text)
      case UInt8(ascii: "i"): .integer(Int64(text) ?? 0)
      case UInt8(ascii: "f"): .float(text)
      case UInt8(ascii: "b"): .boolean(text == "true")
      case UInt8(ascii: "t"): .time(unixSeconds: Int64(text) ?? 0)
      default: .localTime
      }
    var members: [TomlNode] = []
    if value == .table || value == .array {
      for _ in 0..<(Int(text) ?? 0) { members.append(try TomlNode(&reader, depth: depth + 1)) }
    }
    self.value = value
    self.members = members
  }

  private static func text(_ reader: inout ByteReader) throws(ReadError) -> String {
    String(decoding: try reader.take(Int(try reader.littleEndian(UInt32.self))), as: UTF8.self)
  }
}

/// The pointer that C gets for an empty document; never read.
nonisolated(unsafe) private let emptyText: UnsafePointer<CChar> = {
  let text = UnsafeMutablePointer<CChar>.allocate(capacity: 1)
  text.pointee = 0
  return UnsafePointer(text)
}()
