package import AgentBase
internal import Base
package import ChannelMessages
internal import SkillRecords

extension CatalogueQuery {
  /// Checks the arguments of `Agent.search`.
  package init(
    searching words: String, pattern: String?, tags: [String: String], tenant: String?, limit: Int,
    pageToken: String?
  ) throws(AgentError) {
    try require(limit >= 0, "a search's limit is not negative")
    self.init(
      words: words, pattern: pattern ?? "", tags: tags, tenant: tenant ?? "",
      limit: limit == 0 ? 20 : UInt32(clamping: limit), pageToken: pageToken ?? "")
  }

  /// Whether an entry meets the tenant, the pattern and the tags, by the rules of `SkillSearch`. A program relies on them when it
  /// calls the first result, and a relay could answer with the real record of another skill.
  func admits(_ entry: CatalogueEntry) -> Bool {
    guard let skill = try? SkillAddress(checking: entry.name),
      tenant.isEmpty || tenant == skill.tenant,
      pattern.isEmpty || SkillPattern(pattern).matches(skill.description)
    else { return false }
    if tags.isEmpty { return true }
    let signed = entry.decodedRecord?.tags ?? [:]
    return tags.allSatisfy { signed[$0] == $1 || entry.peerTags[$0] == $1 }
  }
}

extension CatalogueEntry {
  /// The unsigned tags of an export. A skill of the agent's own cluster has none, whatever the relay says.
  package var peerTags: [String: String] { QualifiedName(name) == nil ? [:] : exportTags }
}
