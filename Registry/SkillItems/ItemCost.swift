internal import ChannelMessages
internal import SkillRecords

/// Estimates an item's memory from the item alone, so that all nodes count the same and an issuer decides before it
/// indexes. A skill with a credential's proof and a one-line description counts as about 1.2 kB.
public enum ItemCost {
  /// Distinct terms of one skill, which bounds its memory. Later ones are not indexed.
  public static let mostTerms: Int = 2_048
  /// The item's places in the tables of the registry, the catalogue and the index.
  private static let tableBytes: Int = 560
  /// The posting of a rare term, with its array's spare capacity. A common term takes a third.
  private static let termBytes: Int = 18
  /// The posting list of a caller or a tag that no other skill has.
  private static let labelBytes: Int = 160
  /// A posting in a list that a peer's skills share.
  private static let deniedBytes: Int = 8

  private enum Kind { case lower, upper, digit, underscore, separator }

  static func beyondEncoding(of item: CatalogueItem) -> Int {
    guard let entry = item.entry else { return tableBytes }
    let record: SkillRecord = entry.decodedRecord ?? SkillRecord()
    let texts: [String] =
      [entry.name, record.description, entry.exportDescription] + record.examples
    let termCount: Int = min(texts.reduce(0) { $0 + terms(in: $1) }, mostTerms)
    var bytes: Int = tableBytes + entry.name.utf8.count + termCount * termBytes
    for caller in entry.callers + item.agents { bytes += labelBytes + caller.utf8.count }
    for tag in [record.tags, entry.exportTags].joined() {
      bytes += labelBytes + tag.key.utf8.count + tag.value.utf8.count
    }
    return bytes + item.denied.count * deniedBytes
  }

  /// About the most terms that the index can find in a text. It takes one pass over the bytes, and counts repetitions.
  public static func terms(in text: String) -> Int {
    var halves: Int = 0
    var parts: Int = 0
    var last: Kind = .separator
    for byte in text.utf8 {
      // A character of three bytes may yield itself and a pair. Two of two bytes may be a part of an identifier.
      if byte >= 0xc0 { halves += byte >= 0xe0 ? 4 : 1 }
      let kind: Kind = kind(of: byte)
      let continues: Bool = kind == last || kind == .lower && last == .upper
      last = kind
      if kind == .separator { parts = 0 }
      if continues || kind == .separator || kind == .underscore { continue }
      parts += 1
      // An identifier of several parts is also a term as a whole.
      halves += parts == 2 ? 4 : 2
    }
    return halves / 2
  }

  private static func kind(of byte: UInt8) -> Kind {
    switch byte {
    case UInt8(ascii: "a")...UInt8(ascii: "z"), 0x80...0xff: .lower
    case UInt8(ascii: "A")...UInt8(ascii: "Z"): .upper
    case UInt8(ascii: "0")...UInt8(ascii: "9"): .digit
    case UInt8(ascii: "_"): .underscore
    default: .separator
    }
  }
}
