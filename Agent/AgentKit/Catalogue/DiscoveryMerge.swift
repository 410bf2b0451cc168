internal import Base
internal import ChannelMessages
internal import RegistryMessages

/// Makes the answer of `discover` from those of the catalogue, the registry and the token API.
struct DiscoveryMerge {
  struct Listed: Sendable {
    let entry: CatalogueEntry
    /// nil: this agent refuses the record.
    let found: FoundSkill?
  }

  /// The order of the answer.
  private enum Rank: Comparable {
    case ownTenant, verified, registered, listed, exported
    /// The catalogue has the skill, but it has no worker.
    case unserved
    /// The registration names a queue that the catalogue does not confirm.
    case unconfirmed
  }
  private typealias Ranked = (rank: Rank, agent: FoundAgent)

  let skill: String
  let tags: [String: String]
  let ownTenant: String?
  /// nil: the catalogue has not answered.
  let listed: [Listed]?

  func agents(registered: [AnycastSkillRegistration], exported: [FoundAgent]) -> [FoundAgent] {
    let byName = Dictionary((listed ?? []).map { ($0.entry.name, $0) }) { first, _ in first }
    var ranked = registered.map { judge($0, byName) }
    var named = Set(ranked.compactMap { $0.agent.skills.first?.tags[Skill.queueTag] })
    for one in listed ?? [] where named.insert(one.entry.name).inserted {
      guard let found = one.found else { continue }
      let agent = FoundAgent(
        queue: found.name, Skill(skill, description: found.description, tags: found.tags))
      // A verified result does not show its export's tags, but they still select it.
      guard hasTags(agent, or: one.entry.exportTags) else { continue }
      let usual: Rank = found.workers == 0 ? .unserved : agent.relay.isEmpty ? .listed : .exported
      ranked.append((rank(of: found, else: usual), agent))
    }
    ranked += exported.filter { !named.contains($0.name) && hasTags($0) }.map { (.exported, $0) }
    // The sort is stable, which keeps the turns that the registry gives to equal agents.
    return ranked.sorted { $0.rank < $1.rank }.map(\.agent)
  }

  /// As in the registry, an empty value matches a missing tag.
  private func hasTags(_ agent: FoundAgent, or further: [String: String] = [:]) -> Bool {
    tags.allSatisfy { agent.skills[0].tags[$0] ?? "" == $1 || further[$0] == $1 }
  }

  private func rank(of found: FoundSkill, else usual: Rank) -> Rank {
    found.tenant == ownTenant ? .ownTenant : found.isVerified ? .verified : usual
  }

  /// Puts the matched skill first, and removes each `posthouse.queue` that is known to be false.
  private func judge(_ given: AnycastSkillRegistration, _ byName: [String: Listed]) -> Ranked {
    var registration = given
    guard let index = given.indexOfSkill(skill, tags: tags) else {
      registration.skills = given.skills.map(\.withoutQueue)
      return (.unconfirmed, FoundAgent(registration))
    }
    let matched = registration.skills.remove(at: index)
    let rank = rank(of: matched, by: given.peerID, byName)
    registration.skills = ([matched] + registration.skills).map {
      rank == nil || $0.queue == nil ? $0.withoutQueue : $0
    }
    return (rank ?? .unconfirmed, FoundAgent(registration))
  }

  /// Returns nil if the skill names a queue that is not its own.
  private func rank(of skill: AnycastSkillInfo, by peerID: String, _ byName: [String: Listed])
    -> Rank?
  {
    if skill.tags[Skill.queueTag] == nil { return .registered }
    guard let queue = skill.queue else { return nil }
    guard let known = byName[queue.description] else {
      // The record may be on its way, or the queue's node may be of 0.2.0.
      return queue.tenant == ownTenant ? .ownTenant : listed == nil ? .registered : .unconfirmed
    }
    guard let found = known.found else { return nil }
    // Workers of 0.2.0 have neither a record nor a proof.
    if let identity = known.entry.signed?.identity,
      !QueueClaims.isProved(skill, of: peerID, by: identity)
    {
      return nil
    }
    return rank(of: found, else: .registered)
  }
}

extension AnycastSkillRegistration {
  /// The skill for which the registry has returned this agent.
  func indexOfSkill(_ id: String, tags: [String: String]) -> Int? {
    skills.firstIndex { skill in
      skill.skillID == id && tags.allSatisfy { skill.tags[$0] ?? "" == $1 }
    }
  }
}

extension AnycastSkillInfo {
  /// The queue in the tag, if it has this skill's name.
  fileprivate var queue: SkillAddress? {
    guard let name = tags[Skill.queueTag], let address = try? SkillAddress(checking: name),
      skillID == address.queue.skill || skillID == name
    else { return nil }
    return address
  }

  fileprivate var withoutQueue: AnycastSkillInfo {
    var skill = self
    skill.tags[Skill.queueTag] = nil
    return skill
  }
}
