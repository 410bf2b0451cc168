internal import Base
internal import ChannelMessages
internal import SkillRecords

extension CatalogueQuery {
  /// Throws `too_large` for a query past `SearchLimits`, and `bad_request` for a malformed one.
  func check() throws(Fault) {
    let longestTag = tags.map { max($0.key.utf8.count, $0.value.utf8.count) }.max() ?? 0
    let trustedBytes = trusted.reduce(0) { $0 + $1.utf8.count + RecordLimits.trustedNameCost }
    let sizes = [
      (words.utf8.count, SearchLimits.wordsBytes, "bytes of words"),
      (pattern.utf8.count, SearchLimits.patternBytes, "bytes in its pattern"),
      (tags.count, RecordLimits.tags, "tags"),
      (longestTag, RecordLimits.tagBytes, "bytes in a tag"),
      (trustedBytes, RecordLimits.trustedBytes, "bytes of trusted names"),
    ]
    for (count, limit, unit) in sizes where count > limit {
      throw Fault(.tooLarge, "the search has \(count) \(unit), and the limit is \(limit)")
    }
    if let name = trusted.first(where: { !isTenantName($0) && SkillName($0) == nil }) {
      throw Fault(.badRequest, "the trusted name `\(name.prefix(80))` is no tenant and no skill")
    }
    guard tenant.isEmpty || isTenantName(tenant) else {
      throw Fault(
        .badRequest,
        "`\(tenant.prefix(80))` is not a tenant's name: write tenant or tenant@cluster, in small letters"
      )
    }
  }

  var hasWords: Bool { !words.allSatisfy(\.isWhitespace) }

  var pageSize: Int { limit == 0 ? SearchLimits.defaultHits : min(Int(limit), SearchLimits.hits) }
}
