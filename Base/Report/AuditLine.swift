internal import Base

/// The form of an audit line: members in a fixed order, `hash` last, so that the hashed part is a plain prefix: everything before
/// `,"hash":"`.
struct AuditLine {
  /// The bytes of one text, and those of an entry's values. The rest is replaced by a remark.
  private static let textBytes: Int = 64 << 10
  private static let valuesBytes: Int = 4 << 20
  /// No line is longer.
  static let mostBytes: Int = 16 << 20
  private static let sequenceMark: [UInt8] = Array("{\"sequence\":".utf8)
  private static let actionMark: [UInt8] = Array(",\"action\":".utf8)
  private static let hashMark: [UInt8] = Array(",\"hash\":\"".utf8)
  private static let ending: [UInt8] = Array("\"}".utf8)

  /// The hashed part.
  let body: [UInt8]
  let link: AuditLink
  let previous: AuditLink

  /// Returns nil if the line is no entry. The hash is not checked.
  init?(_ line: [UInt8]) {
    let tail: ArraySlice<UInt8> = line.suffix(Self.hashMark.count + 64 + Self.ending.count)
    let hash: ArraySlice<UInt8> = tail.dropFirst(Self.hashMark.count).prefix(64)
    let digits: ArraySlice<UInt8> = line.dropFirst(Self.sequenceMark.count).prefix {
      (0x30...0x39).contains($0)
    }
    body = Array(line.dropLast(tail.count))
    let before: ArraySlice<UInt8> = body.dropLast().suffix(64)
    guard body.starts(with: Self.sequenceMark), tail.starts(with: Self.hashMark),
      tail.suffix(Self.ending.count).elementsEqual(Self.ending), Self.isHash(hash),
      Self.isHash(before), let sequence = UInt64(String(decoding: digits, as: UTF8.self)),
      sequence > 0
    else { return nil }
    link = AuditLink(sequence: sequence, hash: String(decoding: hash, as: UTF8.self))
    previous = AuditLink(sequence: sequence - 1, hash: String(decoding: before, as: UTF8.self))
  }

  /// Whether the entry says that the line before it is torn.
  var isRepair: Bool {
    guard let at = body.indices.first(where: { body[$0...].starts(with: Self.actionMark) }) else {
      return false
    }
    return body[(at + Self.actionMark.count)...].starts(with: "\"\(AuditLog.repair)\"".utf8)
  }

  static func isHash(_ text: some Collection<UInt8>) -> Bool {
    text.count == 64 && text.allSatisfy { (0x30...0x39).contains($0) || (0x61...0x66).contains($0) }
  }

  // MARK: writing

  /// Returns the line that follows `last`, and advances `last` to it.
  static func line(
    with members: [UInt8], at time: Instant, after last: inout AuditLink, hash: AuditLog.Hash
  ) -> [UInt8] {
    last.sequence &+= 1
    var out: [UInt8] = sequenceMark
    out += "\(last.sequence),\"time\":\"\(Timestamp.text(time))\"".utf8
    out += members
    out += ",\"previous\":\"\(last.hash)\"".utf8
    last.hash = Text.hex(hash(out))
    out += hashMark
    out += last.hash.utf8
    return out + ending + [UInt8(ascii: "\n")]
  }

  /// Returns the members that do not depend on the entry's place, each behind a comma.
  static func members(of entry: AuditEntry) -> [UInt8] {
    var out: [UInt8] = []
    append(AuditActor.name(of: entry.actor), after: ",\"actor\":", to: &out)
    append(entry.action, after: ",\"action\":", to: &out)
    append(entry.subject, after: ",\"subject\":", to: &out)
    append(entry.outcome, after: ",\"outcome\":", to: &out)
    append(AuditActor.details(of: entry.actor), as: "by", to: &out)
    append(entry.values, as: "values", to: &out)
    return out
  }

  private static func append(_ values: [AuditValue], as member: String, to out: inout [UInt8]) {
    if values.isEmpty { return }
    for (index, value) in values.enumerated() {
      let lead: String = index == 0 ? ",\"\(member)\":{" : ","
      // The values behind a list that was cut still fit.
      guard out.count < 2 * valuesBytes else {
        append("\(values.count - index) values", after: lead + "\"omitted\":", to: &out)
        break
      }
      switch value {
      case .text(let name, let text):
        append(name, after: lead, to: &out)
        append(text, after: ":", to: &out)
      case .change(let name, let old, let new):
        append(name, after: lead, to: &out)
        append(old, after: ":{\"old\":", to: &out)
        append(new, after: ",\"new\":", to: &out)
        out += "}".utf8
      case .list(let name, let items):
        append(name, after: lead, to: &out)
        append(list: items, to: &out)
      }
    }
    out += "}".utf8
  }

  private static func append(list items: [String], to out: inout [UInt8]) {
    out += ":[".utf8
    for (index, item) in items.enumerated() {
      let isFull: Bool = out.count >= valuesBytes
      let text: String = isFull ? "[\(items.count - index) items omitted]" : item
      append(text, after: index == 0 ? "" : ",", to: &out)
      if isFull { break }
    }
    out += "]".utf8
  }

  private static func append(_ text: String?, after lead: String, to out: inout [UInt8]) {
    out += lead.utf8
    guard var text else { return out += "null".utf8 }
    if case let excess = text.utf8.count - textBytes, excess > 0 {
      text = String(decoding: text.utf8.prefix(textBytes), as: UTF8.self)
      text += "[\(excess) bytes omitted]"
    }
    JsonQuoting.readable.append(text, to: &out)
  }
}
