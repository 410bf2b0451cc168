internal import Base
internal import ChannelMessages
internal import Digest

/// Where a search continues, at any node.
///
/// A token has the first page's statistics, so a skill keeps its score while others come and go, and is neither repeated
/// nor skipped. It grants nothing, and so needs no signature: each page checks the viewer's rights again. A skill can still
/// be missed or repeated if its text, its namesake or the viewer's trust in it changes between two pages.
struct PageToken {
  private static let version: UInt8 = 1
  /// More than the longest name and `SearchLimits.queryTerms` counts require.
  private static let longestText = 2 << 10

  /// The grade and the name of the last result.
  let last: (grade: UInt32, name: String)
  let statistics: Statistics

  func cursor(for viewer: Viewer) -> Rank {
    Rank(grade: last.grade, isOwn: SkillName(last.name)?.tenant == viewer.tenant, name: last.name)
  }

  func text(for query: CatalogueQuery) -> String {
    let body = wireBytes(
      Self.version, last.grade, last.name, statistics.skills, statistics.totalLength,
      statistics.skillsWithTerm)
    return Text.base64url(body + Self.checksum(of: body, query))
  }

  /// Returns nil for the first page. Throws `bad_request`.
  static func read(from query: CatalogueQuery, _ terms: QueryTerms) throws(Fault) -> PageToken? {
    if query.pageToken.isEmpty { return nil }
    let refusal = Fault(
      .badRequest,
      "the page token is not of this search: repeat its words, pattern, tags and tenant")
    guard query.pageToken.utf8.count <= longestText,
      let bytes = Text.base64urlDecode(query.pageToken)
    else { throw refusal }
    let body = Array(bytes.dropLast(8))
    guard bytes.suffix(8).elementsEqual(checksum(of: body, query)),
      let token = try? body.readWhole(decode),
      token.statistics.skillsWithTerm.count == terms.all.count,
      token.statistics.skillsWithTerm.allSatisfy({ $0 <= token.statistics.skills })
    else { throw refusal }
    return token
  }

  private static func decode(_ reader: inout ByteReader) throws(ReadError) -> PageToken {
    try reader.expect(version)
    return try PageToken(
      last: (grade: reader.get(), name: reader.get()),
      statistics: Statistics(
        skills: reader.get(), totalLength: reader.get(), skillsWithTerm: reader.get()))
  }

  private static func checksum(of body: [UInt8], _ query: CatalogueQuery) -> [UInt8] {
    let tags = query.tags.sorted { $0.key < $1.key }.flatMap { [$0.key, $0.value] }
    return bigEndianBytes(xxh64(body + wireBytes(query.words, query.pattern, query.tenant, tags)))
  }
}
