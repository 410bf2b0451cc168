public import Base

/// A TOML document as a flat list of dotted keys, each with its line. Tables inside arrays and dates are kept as values that no
/// setting takes.
public struct TomlDocument: Sendable, Equatable {
  public enum Value: Sendable, Equatable {
    case string(String)
    case integer(Int64)
    case float(String)
    case boolean(Bool)
    case array([Value])
    case other

    /// For messages: as it stands in the file, shortened.
    var shown: String {
      switch self {
      case .string(let text): "\"\(text.count > 60 ? text.prefix(60) + "..." : text[...])\""
      case .integer(let number): "\(number)"
      case .float(let text): String(text.prefix(60))
      case .boolean(let flag): flag ? "true" : "false"
      case .array: "a list of other things"
      case .other: "a date, a time or a table in a list"
      }
    }
  }
  public struct Item: Sendable, Equatable {
    public var key: String
    public var line: Int
    public var value: Value
  }
  /// Bytes of a document at most; larger ones are refused.
  public static let maximumBytes = 1 << 20

  public var items: [Item]

  /// A byte-order mark and UTF-16 are taken as well. Throws `bad_setting` with `name:line:column: why`.
  public init(_ saved: [UInt8], name: String) throws(Fault) {
    items = try TomlNode(saved, name: name).members.flatMap { Self.flatten($0, under: "") }
  }

  private static func flatten(_ node: TomlNode, under prefix: String) -> [Item] {
    let key: String = prefix + (TomlNode.isBare(node.key) ? node.key : "\"\(node.key)\"")
    switch node.value {
    case .table: return node.members.flatMap { flatten($0, under: key + ".") }
    case .array: return [Item(key: key, line: node.line, value: .array(node.members.map(scalar)))]
    default: return [Item(key: key, line: node.line, value: scalar(node))]
    }
  }

  private static func scalar(_ node: TomlNode) -> Value {
    switch node.value {
    case .string(let text): .string(text)
    case .integer(let number): .integer(number)
    case .float(let text): .float(text)
    case .boolean(let flag): .boolean(flag)
    case .table, .array, .time, .localTime: .other
    }
  }
}
