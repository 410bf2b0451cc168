/// One member of an audit entry's `values`. A value never holds a secret.
public enum AuditValue: Sendable, Hashable {
  /// `"name":"text"`
  case text(_ name: String, String)
  /// `"name":["a","b"]`
  case list(_ name: String, [String])
  /// `"name":{"old":"a","new":"b"}`. A side that is nil was not set, and is written as `null`.
  case change(_ name: String, old: String?, new: String?)

  /// Returns a `change` for each name whose value differs, ordered by name. A side is nil where the thing does not exist.
  public static func changes(from old: [String: String]?, to new: [String: String]?) -> [AuditValue]
  {
    Set((old ?? [:]).keys).union((new ?? [:]).keys).sorted().compactMap { name in
      let isSame: Bool = old?[name].map { Array($0.utf8) } == new?[name].map { Array($0.utf8) }
      return isSame ? nil : .change(name, old: old?[name], new: new?[name])
    }
  }
}

/// An actor travels between threads and nodes as one text: its name, then `key=value` details, separated by tabs. The audit log
/// writes the name as `actor` and the details as `by`. A node of version 0.3.0 writes the whole text as `actor`.
public enum AuditActor {
  private static var tab: UInt8 { 9 }

  /// Returns `actor` with one more detail, unless the value is nil or empty.
  public static func adding(_ key: String, _ value: String?, to actor: String) -> String {
    guard let value, !value.isEmpty else { return actor }
    let bytes: [UInt8] = value.utf8.map { $0 == tab ? UInt8(ascii: " ") : $0 }
    return actor + "\t" + key + "=" + String(decoding: bytes, as: UTF8.self)
  }

  public static func name(of actor: String) -> String {
    String(decoding: actor.utf8.prefix { $0 != tab }, as: UTF8.self)
  }

  public static func details(of actor: String) -> [AuditValue] {
    Array(actor.utf8).drop { $0 != tab }.split(separator: tab).map { detail in
      let key: ArraySlice<UInt8> = detail.prefix { $0 != UInt8(ascii: "=") }
      return .text(
        String(decoding: key, as: UTF8.self),
        String(decoding: detail.dropFirst(key.count + 1), as: UTF8.self))
    }
  }
}
