public import Base
public import ChannelMessages

/// Turns the text of the page's search field into a query of the catalogue.
public struct CatalogueSearch: Sendable {
  private var query = CatalogueQuery()
  private var words: [Substring] = []
  private let pageToken: String
  /// On the first page, the text if it is a skill's whole name. That skill may be unlisted.
  public let exactName: String?

  /// A term with `=` is a tag, one with `*` or `/` is a pattern, and the others are words. Throws `bad_request`.
  public init(_ text: String, pageToken: String) throws(Fault) {
    let terms = text.split(whereSeparator: \.isWhitespace)
    self.pageToken = pageToken
    exactName =
      terms.count == 1 && pageToken.isEmpty ? QueueName(String(terms[0]))?.description : nil
    for term in terms {
      let tag = term.split(separator: "=", maxSplits: 1).map(String.init)
      if tag.count == 2 {
        guard query.tags.updateValue(tag[1], forKey: tag[0]) == nil else {
          throw Fault(.badRequest, "a search has one value for each tag")
        }
      } else if term.contains("*") || term.contains("/") {
        guard query.pattern.isEmpty else {
          throw Fault(.badRequest, "a search has one pattern at most")
        }
        query.pattern = term.contains("*") ? String(term) : "\(term)*"
      } else {
        words.append(term)
      }
    }
    query.words = words.joined(separator: " ")
    query.limit = UInt32(ConsoleLimits.rows)
  }

  /// The index has only whole words, and no tenants. So a single word without a result is tried as a part of a skill's name, and
  /// then of its tenant's. Every page makes that choice again, because a page token is valid only for its own query.
  public func page(from search: (CatalogueQuery) throws(Fault) -> CataloguePage) throws(Fault)
    -> CataloguePage
  {
    var query = query
    var page = try search(query)
    if words.count == 1, query.pattern.isEmpty {
      for pattern in [
        "*\(words[0])*", "*\(words[0].lowercased())*", "*\(words[0].lowercased())*/*",
      ] where page.hits.isEmpty {
        query.words = ""
        query.pattern = pattern
        page = try search(query)
      }
    }
    query.pageToken = pageToken
    return pageToken.isEmpty || page.hits.isEmpty ? page : try search(query)
  }
}
