import Base
import ChannelMessages
import SkillSearch
import Testing

@Suite struct SearchPagesTests {
  private var skills = SearchFixture()

  @Test(
    "A pattern matches the skill, or with a slash the whole name",
    arguments: [
      ("aaab", ["acme/aaab", "b/aaab@far"]), ("aa", []), ("*aab*", ["acme/aaab", "b/aaab@far"]),
      ("ab*ba", []), ("a**b*a", ["acme/aba"]), ("acme*", []), ("*/aaab", ["acme/aaab"]),
      ("acme/*", ["acme/aaab", "acme/aba"]), ("*@far", ["b/aaab@far"]), ("*far", []), ("é*", []),
    ])
  mutating func pattern(text: String, names: [String]) throws {
    for name in ["acme/aba", "acme/aaab", "b/aaab@far"] { skills.put(name, callers: ["*"]) }
    #expect(try skills.find(CatalogueQuery(pattern: text)) == names)
  }

  @Test("A result meets every filter")
  mutating func filters() throws {
    skills.put("acme/x", "rain", tags: ["lang": "de", "tier": "1"])
    skills.put("acme/y", "snow", tags: ["lang": "de"])
    let export = CatalogueEntry(
      name: "acme/z@far", callers: ["*"], exportDescription: "rain", exportTags: ["lang": "de"])
    skills.index.put(CatalogueItem(entry: export))
    #expect(try skills.find(CatalogueQuery(tags: ["lang": "de", "tier": "1"])) == ["acme/x"])
    #expect(try skills.find(CatalogueQuery(words: "rain", tenant: "acme")) == ["acme/x"])
    let all = CatalogueQuery(words: "rain", tags: ["lang": "de"], tenant: "acme@far")
    #expect(try skills.find(all) == ["acme/z@far"])
  }

  @Test(
    "Pages neither repeat nor skip a skill while others come and go", arguments: ["", "rain snow"])
  mutating func changes(words: String) throws {
    for number in 0..<30 {
      let text = String(repeating: number % 3 == 0 ? "rain " : "snow ", count: 1 + number % 4)
      skills.put("\(number % 2 == 0 ? "acme" : "abc")/s\(number)", text, callers: ["*"])
    }
    let expected = try skills.find(CatalogueQuery(words: words, limit: 100))
    var query = CatalogueQuery(words: words, limit: 4)
    var found: [String] = []
    repeat {
      let page = try skills.index.search(query, by: SearchFixture.acme)
      found += page.hits.compactMap(\.entry?.name)
      skills.index.remove(try #require(found.last))
      skills.put("acme/new\(found.count)", "rain")
      query.pageToken = page.nextPageToken
    } while !query.pageToken.isEmpty
    #expect(expected.count == 30 && found.filter { !$0.contains("new") } == expected)
  }

  @Test("Without words, pages are in the order of names, however long their common prefix is")
  mutating func nameOrder() throws {
    let names = ["b", "b-c", "long-tenant"].flatMap { tenant in (0..<12).map { "\(tenant)/\($0)" } }
    for name in names.reversed() { skills.put(name, callers: ["*"]) }
    #expect(try skills.find(CatalogueQuery(limit: 2)) == names.sorted())
  }

  @Test("A page is bounded in results and in bytes")
  mutating func sizes() throws {
    for number in 0...SearchLimits.hits { skills.put("acme/s\(number)") }
    #expect(try skills.pages(CatalogueQuery(limit: .max)).map(\.hits.count) == [100, 1])
    let large = SignedSkillRecord(proof: [UInt8](repeating: 0, count: SearchLimits.pageBytes / 2))
    for name in ["acme/x1", "acme/x2", "acme/x3"] {
      skills.index.put(CatalogueItem(entry: CatalogueEntry(name: name, signed: large)))
    }
    #expect(try skills.pages(CatalogueQuery(pattern: "x*")).map(\.hits.count) == [2, 1])
  }

  @Test("The longest name and query give a page token that is accepted")
  mutating func longestToken() throws {
    let tenant = String(repeating: "t", count: 63)
    let name = "\(tenant)/\(String(repeating: "s", count: 128))@\(tenant).\(tenant.prefix(35))"
    for last in ["a", "b"] { skills.put(name + last, "1", callers: ["*"]) }
    let words = (1...500).map(String.init).joined(separator: " ")
    #expect(try skills.find(CatalogueQuery(words: words, limit: 1)).count == 2)
  }

  @Test("A malformed or oversized query is refused")
  mutating func refusals() throws {
    for name in ["acme/x", "acme/y"] { skills.put(name, "rain snow") }
    let token = try skills.pages(CatalogueQuery(words: "rain", limit: 1))[0].nextPageToken
    let long = String(repeating: "a", count: SearchLimits.wordsBytes + 1)
    let refused: [(CatalogueQuery, FaultCode)] = [
      (CatalogueQuery(words: "snow", pageToken: token), .badRequest),
      (CatalogueQuery(words: "rain", pageToken: String(token.dropLast(4))), .badRequest),
      (CatalogueQuery(pageToken: "AA"), .badRequest), (CatalogueQuery(pageToken: "?"), .badRequest),
      (CatalogueQuery(tenant: "Acme"), .badRequest), (CatalogueQuery(words: long), .tooLarge),
      (CatalogueQuery(pattern: long), .tooLarge), (CatalogueQuery(tags: ["a": long]), .tooLarge),
    ]
    for (query, code) in refused {
      let fault = #expect(throws: Fault.self) { try skills.find(query) }
      #expect(fault?.code == code)
    }
  }
}
