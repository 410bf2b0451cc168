import Base
import ChannelMessages
import SkillSearch
import Testing

/// With other tests, this suite proves the following. Search ranks own and trusted skills together, ahead of strangers'
/// skills.
@Suite struct SearchTrustTests {
  private var skills = SearchFixture()

  @Test(
    "A trusted skill ranks among the own ones, and strangers follow, on pages of any size",
    arguments: [("b", "b/get-rate"), ("b@far", "b/get-rate@far"), ("b/get-rate", "b/get-rate")],
    [1, 3, 20] as [UInt32])
  mutating func order(partner: (trusted: String, skill: String), limit: UInt32) throws {
    let own = (10..<35).map { "acme/get-table\($0)" }
    let strangers = (10..<35).map { "a\($0)/get-rate" } + ["b/get-rate@other"]
    for name in own { skills.put(name) }
    for name in strangers { skills.put(name, "get rate get rate", callers: ["*"]) }
    skills.put(partner.skill, callers: ["acme"])
    var query = CatalogueQuery(words: "get rate", limit: limit, trusted: [partner.trusted])
    #expect(try skills.find(query) == [partner.skill] + own + strangers)
    query.words = ""
    #expect(try skills.find(query) == own + [partner.skill] + strangers)
  }

  @Test("An own skill comes right before a partner's better namesake")
  mutating func namesake() throws {
    skills.put("acme/translate", "An old service with a long and vague description")
    skills.put("acme/translate-letters", "Text")
    skills.put("abc/translate", "Translates legal text", callers: ["*"])
    let query = CatalogueQuery(words: "translate legal text", limit: 1, trusted: ["abc"])
    #expect(
      try skills.find(query) == ["acme/translate", "abc/translate", "acme/translate-letters"])
  }

  @Test("Trust reveals no hidden skill, not even by a score")
  mutating func hidden() throws {
    skills.put("acme/translate")
    let query = CatalogueQuery(words: "translate", trusted: ["abc", "abc/translate"])
    let before = try skills.pages(query)
    skills.put("abc/translate", "translate translate translate")
    #expect(try skills.pages(query) == before)
  }

  @Test(
    "Malformed or too many trusted names are refused",
    arguments: [("Acme", 1, FaultCode.badRequest), ("acme", 5_000, .tooLarge)])
  mutating func refusals(name: String, count: Int, code: FaultCode) {
    let query = CatalogueQuery(trusted: Array(repeating: name, count: count))
    let fault = #expect(throws: Fault.self) { try skills.find(query) }
    #expect(fault?.code == code)
  }
}
