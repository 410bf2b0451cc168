import Base
import ChannelMessages
import SkillSearch
import Testing

@Suite struct SearchWordsTests {
  private var skills = SearchFixture()

  @Test(
    "A word is found whatever its case, ending, accents or script",
    arguments: [
      ("Translates documents", "TRANSLATION"), ("Runs queries", "query"), ("Merges PDFs", "pdf"),
      ("Merges a PDF", "pdfs"), ("On YouTube", "youtube"), ("on youtube", "YouTube"),
      ("The user’s mail", "users"), ("Straße", "STRASSE"), ("Übersetzung", "ubersetzung"),
      ("cafe\u{301}", "CAFÉ"), ("E\u{301}cole", "école"), ("İstanbul", "istanbul"),
      ("tiếng Việt", "viet"), ("καιρός", "ΚΑΙΡΟΣ"), ("Прогноз погоды", "ПОГОДА"),
      ("новыи\u{306}", "новая"), ("查询城市的天气", "今天天气怎么样"), ("猫の写真", "猫"),
      ("PDFを翻訳します", "ｐｄｆ"), ("날씨를 알려줍니다", "날씨"), ("พยากรณ์อากาศ", "อากาศ"),
      ("मौसम की जानकारी", "मौसम"), ("تَرْجَمَة", "ترجمة"), ("soft\u{ad}ware", "software"),
      ("Helps with IT", "it"), ("Adds numbers", "adding"),
    ])
  mutating func description(text: String, words: String) throws {
    skills.put("acme/one", text)
    skills.put("acme/other", "Something else 别的 другое")
    #expect(try skills.find(words) == ["acme/one"])
  }

  @Test(
    "A name is found by its parts and as a whole",
    arguments: ["getHTTPStatus2", "get_http_status_2", "get-http.status:2", "GET_HTTP_STATUS2"])
  mutating func name(skill: String) throws {
    skills.index.put(CatalogueItem(entry: CatalogueEntry(name: "acme/" + skill)))
    for words in ["http", "statuses", "httpStatus", "gethttpstatus2", skill] {
      #expect(try skills.find(words) == ["acme/" + skill], "\(words)")
    }
  }

  @Test("Examples are searched, also behind JSON's escapes")
  mutating func examples() throws {
    skills.put("acme/one", examples: ["Will it rain?", #"{"city": "M\u00fcnchen\nBerlin"}"#])
    for words in ["raining", "München", "berlin", "city"] {
      #expect(try skills.find(words) == ["acme/one"], "\(words)")
    }
  }

  @Test("The score is that of BM25")
  mutating func score() throws {
    skills.put("acme/x", "rain rain snow")
    skills.put("acme/y", "snow")
    let hit = try #require(skills.pages(CatalogueQuery(words: "rain"))[0].hits.first)
    // ln(3 / 1.5) * 2 * 2.2 / (2 + 1.2 * (0.25 + 0.75 * 6 / 5)), as a name has the length 3.
    #expect(abs(hit.score - 0.902_322) < 1e-5)
  }

  @Test("The own tenant comes first, but not for a stop word")
  mutating func order() throws {
    skills.put("acme/erase", "Erases the disk")
    skills.put("acme/notes", "Keeps notes, and can translate them")
    skills.put("abc/misc", "Translates", callers: ["*"])
    skills.put("acme/translate@far", "Translates", callers: ["*"])
    #expect(
      try skills.find("translate the letter") == ["acme/notes", "acme/translate@far", "abc/misc"])
  }

  @Test("A stop word in a name decides between matches, and makes none")
  mutating func stopWords() throws {
    for skill in ["turn_off", "turn_on", "log_on"] { skills.put("acme/" + skill) }
    #expect(try skills.find("turn on") == ["acme/turn_on", "acme/turn_off"])
  }

  @Test("Blanks list everything, and punctuation finds nothing")
  mutating func noWords() throws {
    skills.put("acme/_", "\u{301} __ \0 🙂")
    #expect(try skills.find(" \n") == ["acme/_"])
    #expect(try skills.find("?! _") == [])
  }

  @Test("A skill with more terms than the limit is indexed up to it, and removed entirely")
  mutating func manyTerms() throws {
    let numbers = (1...SearchLimits.skillTerms).map(String.init)
    skills.put("acme/one", numbers.joined(separator: " "))
    #expect(try skills.find("\(SearchLimits.skillTerms - 1)") == ["acme/one"])
    #expect(try skills.find("\(SearchLimits.skillTerms)") == [])
    skills.index.remove("acme/one")
    #expect(try skills.find("1") == [])
  }
}
