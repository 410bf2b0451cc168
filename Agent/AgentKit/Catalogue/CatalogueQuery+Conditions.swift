internal import Base
internal import ChannelMessages
internal import Codec

extension CatalogueQuery {
  /// Whether an entry meets the tenant, the pattern and the tags, by the rules of `SkillSearch`. A program relies on them when it
  /// calls the first result, and a relay could answer with the real record of another skill.
  func admits(_ entry: CatalogueEntry) -> Bool {
    guard let skill = try? SkillAddress(checking: entry.name),
      tenant.isEmpty || tenant == skill.tenant, pattern.isEmpty || matches(skill)
    else { return false }
    if tags.isEmpty { return true }
    let signed = entry.signed.flatMap { try? SkillRecord(decoding: $0.record) }?.tags ?? [:]
    return tags.allSatisfy { signed[$0] == $1 || entry.peerTags[$0] == $1 }
  }

  private func matches(_ skill: SkillAddress) -> Bool {
    var name = skill.queue.skill
    if pattern.utf8.contains(UInt8(ascii: "/")) {
      name = skill.description
    } else if pattern.utf8.contains(UInt8(ascii: "@")), let cluster = skill.cluster {
      name += "@" + cluster
    }
    let pieces = Array(pattern.utf8).split(
      separator: UInt8(ascii: "*"), omittingEmptySubsequences: false)
    guard name.utf8.starts(with: pieces[0]) else { return false }
    var rest = Array(name.utf8).dropFirst(pieces[0].count)
    guard let last = pieces.dropFirst().last else { return rest.isEmpty }
    for piece in pieces.dropFirst().dropLast() where !piece.isEmpty {
      guard let start = rest.indices.first(where: { rest[$0...].starts(with: piece) }) else {
        return false
      }
      rest = rest[(start + piece.count)...]
    }
    return rest.suffix(last.count) == last
  }
}

extension CatalogueEntry {
  /// The unsigned tags of an export. A skill of the agent's own cluster has none, whatever the relay says.
  var peerTags: [String: String] { QualifiedName(name) == nil ? [:] : exportTags }
}
