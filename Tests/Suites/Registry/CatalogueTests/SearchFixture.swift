import Base
import ChannelMessages
import Codec
import SkillSearch
import Stemmer

/// An index with short forms for the tests of search.
struct SearchFixture {
  static let acme = Viewer(tenant: "acme")
  var index = SkillSearch(stem: Stemmer.stem)

  mutating func put(
    _ name: String, _ description: String = "", examples: [String] = [],
    tags: [String: String] = [:], callers: [String] = [], denied: [String] = []
  ) {
    let record = SkillRecord(name: name, description: description, tags: tags, examples: examples)
    let entry = CatalogueEntry(
      name: name, signed: SignedSkillRecord(record: record.encoded()), callers: callers)
    index.put(CatalogueItem(entry: entry, denied: denied))
  }

  mutating func pages(_ query: CatalogueQuery, by viewer: Viewer = acme) throws -> [CataloguePage] {
    var query = query
    var pages: [CataloguePage] = []
    repeat {
      let page = try index.search(query, by: viewer)
      pages.append(page)
      query.pageToken = page.nextPageToken
    } while !query.pageToken.isEmpty
    return pages
  }

  mutating func find(_ query: CatalogueQuery, by viewer: Viewer = acme) throws -> [String] {
    try pages(query, by: viewer).flatMap(\.hits).compactMap(\.entry?.name)
  }

  mutating func find(_ words: String = "", by viewer: Viewer = acme) throws -> [String] {
    try find(CatalogueQuery(words: words), by: viewer)
  }
}
