import Base
import ChannelMessages
import Codec
import Seeded
import SkillSearch
import Stemmer
import Testing

@Suite struct SearchSpellingsTests {
  /// Pairs that are equal as strings. Snowball counts code points, so the first two pairs have different stems.
  private static let spellings = [
    "\u{929}ies", "\u{928}\u{93c}ies", "\u{931}ied", "\u{930}\u{93c}ied", "caf\u{e9}",
    "cafe\u{301}", "\u{ac00}", "\u{1100}\u{1161}", "\u{f900}", "\u{8c48}", "\u{212a}", "K",
  ]
  private var skills = SearchFixture()

  @Test("A word's term does not depend on the spellings that came before it")
  mutating func history() throws {
    var fresh = SearchFixture()
    _ = try skills.find(Self.spellings[0])
    skills.put("acme/x", Self.spellings[1])
    fresh.put("acme/x", Self.spellings[1])
    for words in ["\u{929}ie", "\u{929}i"] { #expect(try skills.find(words) == fresh.find(words)) }
  }

  @Test(
    "While equivalent spellings come and go, the index answers as a new one does",
    arguments: UInt64(1)...3)
  mutating func changes(seed: UInt64) throws {
    var random = SimRandom(seed: seed)
    let names = (0..<30).map { "b/K\($0)@far" }
    func word() -> String { random.pick(Self.spellings) }
    // Terms gain their own lists as the index fills, and lose them as it empties.
    for removals in [5, 50, 5] {
      for _ in 0..<60 {
        let record = SkillRecord(description: "rain \(word()) \(word())", tags: [word(): word()])
        let entry = CatalogueEntry(
          name: random.pick(names), signed: SignedSkillRecord(record: record.encoded()),
          callers: ["*", word()], exportDescription: word(), exportTags: [word(): word()])
        var item = CatalogueItem(entry: entry, denied: ["acme/" + word()])
        skills.index.put(item)
        item.entry?.exportDescription = word()
        item.denied = ["acme/" + word()]
        skills.index.put(item)
      }
      for _ in 0..<removals { skills.index.remove(random.pick(names)) }
      var fresh = SearchFixture()
      for item in names.compactMap(skills.index.item) { fresh.index.put(item) }
      #expect(try skills.find("rain").count == skills.index.count)
      for text in Self.spellings {
        let viewer = Viewer(tenant: "acme", agent: word())
        for query in [CatalogueQuery(words: text), CatalogueQuery(tags: [text: word()])] {
          #expect(try skills.pages(query, by: viewer) == fresh.pages(query, by: viewer))
        }
      }
    }
    for name in names { skills.index.remove(name) }
    #expect(try skills.find("rain") == [])
  }

  @Test("A character of any length makes a short word", arguments: ["\u{301}", "\u{1100}"])
  mutating func longCharacter(scalar: String) throws {
    skills.index = SkillSearch { word in
      #expect(word.unicodeScalars.count <= 2 * SearchLimits.characterLength)
      return Stemmer.stem(word)
    }
    skills.put("acme/x", "猫" + String(repeating: scalar, count: 2_000) + "天气")
    #expect(try skills.find("天气") == ["acme/x"])
  }
}
