/// Says in a sentence what is wrong with a line that TOML does not take, and how to write it.
enum TomlProblem {
  /// `report`: `LINE:COLUMN: why`, as the parser gives it.
  static func explain(_ report: String, in text: [UInt8]) -> String {
    let parts = report.split(separator: ":", maxSplits: 2).map(String.init)
    guard parts.count == 3, let line = Int(parts[0]), line > 0 else { return report }
    let lines = text.split(separator: 0x0a, omittingEmptySubsequences: false)
    guard line <= lines.count else { return report }
    guard let cause = cause(lines[line - 1], why: parts[2]) else { return report }
    return "\(parts[0]):\(parts[1]): \(cause)"
  }

  private static func cause(_ line: ArraySlice<UInt8>, why: String) -> String? {
    guard let text = String(validating: line, as: UTF8.self) else {
      return "the line is not UTF-8: save the file as UTF-8"
    }
    if why.contains("redefine") { return duplicate(text, why) }
    let scalars = text.unicodeScalars
    if scalars.contains(where: { (0x2018...0x201f).contains($0.value) }) {
      return "a curly quote, as word processors write it: use straight ones, \""
    }
    if scalars.contains(where: isForeignBlank) {
      return "a non-breaking or invisible space: use a plain one"
    }
    if text.contains("\\"), text.contains("\"") {
      return
        "in double quotes \\ begins an escape: write the text in single quotes, or each \\ twice"
    }
    if text.hasPrefix("```") {
      return "a line of ``` belongs to the page that this was copied from: delete it"
    }
    guard let equals = text.firstIndex(of: "=") else {
      let name = text.prefix { $0 != ":" }
      return name.count < text.count && !name.contains(" ") && !name.contains("[")
        ? "a setting is written with =, not with a colon: \(short(name)) = ..." : nil
    }
    let key = trimmed(text[..<equals])
    let value = trimmed(text[text.index(after: equals)...].prefix { $0 != "#" })
    if value.isEmpty { return "\(short(key)) has no value; an empty text is \"\"" }
    if ["true", "false"].contains(value.lowercased()) {
      return "true and false are written in small letters: \(short(key)) = \(value.lowercased())"
    }
    if value.first == "[", !value.contains("\""), !value.contains("'") {
      return
        "texts in a list stand in quotes, with commas between them: \(short(key)) = [\"...\", \"...\"]"
    }
    guard let first = value.first, first != "\"", first != "'", first != "[", first != "{" else {
      return nil
    }
    return "texts stand in quotes: \(short(key)) = \"\(short(value))\""
  }

  private static func duplicate(_ line: String, _ why: String) -> String {
    let key = trimmed(line.prefix { $0 != "=" })
    return "\(short(key)) appears twice: keep one of them"
  }

  static func isForeignBlank(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar.value {
    case 0xa0, 0x2000...0x200f, 0x202f, 0x205f, 0x2060, 0x3000, 0xfeff: true
    default: false
    }
  }

  private static func trimmed(_ text: some StringProtocol) -> String {
    let blanks: Set<Character> = [" ", "\t", "\r"]
    return String(
      text.drop { blanks.contains($0) }.reversed().drop { blanks.contains($0) }.reversed())
  }

  private static func short(_ text: some StringProtocol) -> String {
    text.count > 60 ? text.prefix(60) + "..." : String(text)
  }
}
