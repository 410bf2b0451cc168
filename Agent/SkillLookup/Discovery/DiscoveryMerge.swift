internal import AgentBase
internal import Base
internal import CallCrypto
internal import ChannelMessages
package import RegistryMessages

/// Makes the answer of `discover` from those of the catalogue, the registry and the token API.
///
/// Anybody can write `posthouse.queue` into a registration. So the tag is removed if the queue and the skill have different
/// names, or if the skill has a signed record whose key has not signed the registration. The results do not say whether they
/// are verified, so text for a model should come from `search`.
package struct DiscoveryMerge {
  /// The order of the answer.
  private enum Rank: Comparable {
    case ownTenant, verified
    /// The registration names a queue of the own tenant, without a proof.
    case claimed
    case registered, exported
    /// Skills without a worker. A call that waits is better than one that goes to a stranger.
    case idleOwnTenant, idleVerified, idleExported
    /// Unverified skills of the cluster's other tenants.
    case listed, idleListed
    /// The registration names a queue that the catalogue does not confirm.
    case unconfirmed
  }
  private typealias Ranked = (rank: Rank, agent: FoundAgent)

  let skill: String
  let tags: [String: String]
  let ownTenant: String?
  /// nil: the catalogue has not answered.
  let listed: [ListedSkill]?

  package init(skill: String, tags: [String: String], ownTenant: String?, listed: [ListedSkill]?) {
    self.skill = skill
    self.tags = tags
    self.ownTenant = ownTenant
    self.listed = listed
  }

  package func agents(registered: [AnycastSkillRegistration], exported: [FoundAgent])
    -> [FoundAgent]
  {
    var byName: [String: ListedSkill] = [:]
    for one in listed ?? [] where byName[one.entry.name] == nil { byName[one.entry.name] = one }
    var ranked = registered.map { judge($0, byName) }
    // A claim stands for its queue, unless that would put the own tenant's skill behind another one.
    let hasVerified = byName.values.contains { $0.found?.isVerified == true }
    let standing = ranked.filter { $0.rank != .claimed || !hasVerified }
    var named = Set(standing.compactMap { $0.agent.skills.first?.tags[Skill.queueTag] })
    for one in listed ?? [] where named.insert(one.entry.name).inserted {
      guard let found = one.found else { continue }
      let agent = FoundAgent(
        queue: found.name, Skill(skill, description: found.description, tags: found.tags))
      // A verified result does not show its export's tags, but they still select it.
      guard hasTags(agent, or: one.entry.peerTags) else { continue }
      ranked.append((rank(of: found), agent))
    }
    // An export that the catalogue lacks was never served. Without a catalogue, exports follow the registry as in 0.2.0.
    let ofExports: Rank = listed == nil ? .listed : .idleExported
    ranked += exported.filter { !named.contains($0.name) && hasTags($0) }.map { (ofExports, $0) }
    // The sort is stable, which keeps the turns that the registry gives to equal agents.
    return ranked.sorted { $0.rank < $1.rank }.map({ $0.agent })
  }

  /// As in the registry, an empty value matches a missing tag.
  private func hasTags(_ agent: FoundAgent, or further: [String: String] = [:]) -> Bool {
    tags.allSatisfy { agent.skills[0].tags[$0] ?? "" == $1 || further[$0] == $1 }
  }

  private func rank(of found: FoundSkill) -> Rank {
    let isIdle = found.workers == 0
    if found.tenant == ownTenant { return isIdle ? .idleOwnTenant : .ownTenant }
    if found.isVerified { return isIdle ? .idleVerified : .verified }
    if QualifiedName(found.name) != nil { return isIdle ? .idleExported : .exported }
    return isIdle ? .idleListed : .listed
  }

  /// Puts the matched skill first, and removes each `posthouse.queue` that is known to be false.
  private func judge(_ given: AnycastSkillRegistration, _ byName: [String: ListedSkill]) -> Ranked {
    var registration = given
    guard let index = given.indexOfSkill(skill, tags: tags) else {
      registration.skills = given.skills.map({ $0.withoutQueue })
      return (.unconfirmed, FoundAgent(registration))
    }
    let matched = registration.skills.remove(at: index)
    let rank = rank(of: matched, by: given.peerID, byName)
    // Only the matched skill's record is at hand. But all queues of a worker are of one tenant, except in open mode.
    let tenant = rank == nil ? nil : matched.queue?.tenant
    registration.skills = ([matched] + registration.skills).map { skill in
      guard let tenant, let queue = skill.queue, ownTenant == nil || queue.tenant == tenant
      else { return skill.withoutQueue }
      return skill
    }
    return (rank ?? .unconfirmed, FoundAgent(registration))
  }

  /// Returns nil if the skill names a queue that is not its own.
  private func rank(of skill: AnycastSkillInfo, by peerID: String, _ byName: [String: ListedSkill])
    -> Rank?
  {
    if skill.tags[Skill.queueTag] == nil { return .registered }
    guard let queue = skill.queue else { return nil }
    guard let known = byName[queue.description] else {
      // The record may be on its way, or the queue's node may be of 0.2.0.
      return queue.tenant == ownTenant ? .claimed : listed == nil ? .registered : .unconfirmed
    }
    guard let found = known.found else { return nil }
    // Workers of 0.2.0 have neither a record nor a proof.
    guard let identity = known.entry.signed?.identity else { return max(rank(of: found), .claimed) }
    return QueueClaims.isProved(skill, of: peerID, by: identity) ? rank(of: found) : nil
  }
}

extension AnycastSkillRegistration {
  /// The skill for which the registry has returned this agent.
  package func indexOfSkill(_ id: String, tags: [String: String]) -> Int? {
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
