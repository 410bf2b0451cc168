internal import Base
internal import Json

/// Writes JSON objects as CSV (RFC 4180), with one column for each member. Unlike a table's cells, their values are exact.
///
/// The output is UTF-8, and a nested value is written as JSON. A text that a spreadsheet could take for a formula, a number or
/// a date gets a leading apostrophe, and control characters are escaped. So a program that needs exact names should read JSON.
struct CsvTable {
  private static let months: [String] = [
    "january", "february", "march", "april", "may", "june", "july", "august", "september",
    "october", "november", "december",
  ]

  /// The columns of the last header.
  private var names: [String] = []

  /// Returns the rows' lines, behind a header if they bring new columns.
  mutating func lines(of rows: [JsonValue]) -> String {
    let objects: [[JsonMember]] = rows.map { row in
      if case .object(let members) = row { members } else { [("value", row)] }
    }
    let known: Int = names.count
    for member in objects.joined() where !names.contains(member.name) { names.append(member.name) }
    var text: String = names.count > known ? Self.line(names.map(Self.textField)) : ""
    for members in objects {
      text += Self.line(names.map { Self.field(JsonValue.object(members)[$0] ?? .null, in: $0) })
    }
    return text
  }

  private static func line(_ fields: [String]) -> String { fields.joined(separator: ",") + "\r\n" }

  private static func field(_ value: JsonValue, in column: String) -> String {
    switch value {
    case .null: ""
    case .string(let text) where isTime(text, in: column): text
    case .string(let text): textField(text)
    case .array, .object: quoted(value.compact)
    default: value.compact
    }
  }

  /// A tenant's name may look like a day, so only the column `day` has days.
  private static func isTime(_ text: String, in column: String) -> Bool {
    let shape: [UInt8] = text.utf8.map { (0x30...0x39).contains($0) ? 0x30 : $0 }
    return shape.elementsEqual((column == "day" ? "0000-00-00" : "0000-00-00T00:00:00.000Z").utf8)
  }

  /// Quotes do not keep a spreadsheet from evaluating a field, but an apostrophe does (OWASP, "CSV Injection").
  private static func textField(_ raw: String) -> String {
    let text: String = Printable.text(raw)
    // Where the list separator is a semicolon, a spreadsheet begins a cell behind one, even within these quotes.
    let parts: [String] = text.unicodeScalars.split(
      separator: ";", omittingEmptySubsequences: false
    ).map { String($0) }
    let later: [String] = parts.dropFirst().map { beginsFormula($0) ? "'" + $0 : $0 }
    let first: String = staysText(parts[0]) ? parts[0] : "'" + parts[0]
    return quoted(([first] + later).joined(separator: ";"))
  }

  private static func beginsFormula(_ text: String) -> Bool {
    text.utf8.first { !" \"".utf8.contains($0) }.map { "=+-@".utf8.contains($0) } ?? false
  }

  /// False for possible formulas, numbers, truth values, and dates such as `may-1`.
  private static func staysText(_ text: String) -> Bool {
    guard let first = text.first, first != "*" else { return true }
    let lower: String = text.lowercased()
    guard first.isLetter, lower != "true", lower != "false" else { return false }
    let word: Substring = lower.prefix { $0.isLetter }
    let rest: Substring = lower.dropFirst(word.count)
    let isMonth: Bool = word.count >= 3 && months.contains { $0.hasPrefix(word) }
    return !isMonth || rest.isEmpty || rest.contains { $0.isLetter }
  }

  /// Works on bytes, as a combining mark would hide a quotation mark from a search by characters.
  private static func quoted(_ text: String) -> String {
    guard text.utf8.contains(where: { "\",; ".utf8.contains($0) }) else { return text }
    let quote: UInt8 = UInt8(ascii: "\"")
    let doubled: [UInt8] = text.utf8.flatMap { $0 == quote ? [quote, quote] : [$0] }
    return String(decoding: [quote] + doubled + [quote], as: UTF8.self)
  }
}
