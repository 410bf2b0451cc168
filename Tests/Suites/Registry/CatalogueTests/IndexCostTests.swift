import ChannelMessages
import Codec
import SkillItems
import Testing

@testable import SkillSearch

@Suite struct IndexCostTests {
  @Test(
    "The estimate covers the words that the index finds",
    arguments: [
      "Translates a text, quickly.", "getWeather get_weather a1b2c3", "查询城市的天气",
      "Прогноз погоды АбВгДе",
      "a b c d",
    ])
  func terms(text: String) {
    let words = Tokenizer.words(of: text).count
    #expect((words...2 * words).contains(ItemCost.terms(in: text)))
  }

  @Test("Words, tags and callers count for their postings")
  func cost() {
    func surcharge(_ record: SkillRecord, callers: [String] = []) -> Int {
      let signed = SignedSkillRecord(record: record.encoded())
      let item = CatalogueItem(
        entry: CatalogueEntry(name: "acme/x", signed: signed, callers: callers))
      return StoredItem(item).cost - item.encodedSize
    }
    let plain = surcharge(SkillRecord())
    #expect(surcharge(SkillRecord(description: "one two three")) == plain + 3 * 18)
    #expect(
      surcharge(SkillRecord(description: String(repeating: "天", count: 2_000))) == plain + 2_046
        * 18)
    #expect(surcharge(SkillRecord(tags: ["k": "v"]), callers: ["t"]) == plain + 2 * 160 + 3)
  }

  @Test(
    "A search in slices shows no skill that was removed, hidden or added meanwhile",
    arguments: [false, true])
  func slices(losesResult: Bool) throws {
    var skills = SearchFixture()
    for number in 0..<5 { skills.put("bob/s\(number)", "weather", callers: ["*"]) }
    var run = try skills.index.begin(CatalogueQuery(words: "weather"), by: SearchFixture.acme)
    #expect(try skills.index.advance(&run, names: 2) == nil)
    skills.index.remove("bob/s2")
    skills.index.remove("bob/s3")
    skills.put("acme/unrelated")
    if losesResult { skills.put("bob/s0", "weather") }
    let names = try skills.index.advance(&run)?.hits.map(\.entry?.name)
    #expect(names == (losesResult ? ["bob/s1", "bob/s4"] : ["bob/s0", "bob/s1", "bob/s4"]))
  }

  @Test("A long posting list stays sorted through changes in any order")
  func longList() {
    var lists = PostingLists<Int>()
    let numbers = (0..<9_001).map { $0 * 7_919 % 9_001 }
    for number in numbers { lists.insert(Posting(number: number), under: 0) }
    for number in numbers[..<6_000] { lists.remove(number, under: 0) }
    #expect(lists[0].map(\.number) == numbers[6_000...].sorted())
    #expect(lists.count(under: 0) == 3_001)
    #expect(
      [numbers[1], numbers[7_000], 50_000].map { lists.contains($0, under: 0) } == [
        false, true, false,
      ])
    for number in numbers[6_000...] { lists.remove(number, under: 0) }
    #expect(lists.isEmpty)
  }
}
