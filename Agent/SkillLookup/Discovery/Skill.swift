internal import Base
package import RegistryMessages

/// Something that an agent can do for others.
public struct Skill: Sendable, Equatable {
  /// What others look for: compared as a whole, at most 256 bytes at a node that is set up by itself.
  public var id: String
  public var description: String
  /// Others may ask for these values.
  public var tags: [String: String]

  public init(_ id: String, description: String = "", tags: [String: String] = [:]) {
    self.id = id
    self.description = description
    self.tags = tags
  }
}

/// An agent as a registry knows it. A skill that only the catalogue has comes in this form too, without a `peerID`.
public struct FoundAgent: Sendable, Equatable {
  /// Its name at registries: `12D3KooW...`, made from the key with which it signs in its channels.
  public var peerID: String
  /// Its name in channels.
  public var name: String
  public var description: String
  /// All its skills, beginning with the one that was asked for.
  public var skills: [Skill]
  /// The relay where it registered; empty when the registry does not say.
  public var relay: String
  /// The channel in which it takes requests; empty: it takes none.
  public var contact = ""

  public init(
    peerID: String, name: String, description: String = "", skills: [Skill] = [],
    relay: String = "", contact: String = ""
  ) {
    self.peerID = peerID
    self.name = name
    self.description = description
    self.skills = skills
    self.relay = relay
    self.contact = contact
  }
}

extension Skill {
  /// Tags that begin so are between agents: programs do not see them.
  private static let innerTags = "posthouse-"
  /// Tag of each skill of an agent that takes requests.
  private static let contactTag = innerTags + "contact"
  /// Tag with the name by which the skill is called.
  package static let queueTag = "posthouse.queue"
  /// Tag with the proof of `queueTag`: see `QueueClaims`.
  static let claimTag = innerTags + "claim"

  /// This skill with its description cut to so many bytes, between two characters.
  package func shortened(to bytes: Int) -> Skill {
    var left = bytes
    let text = description.prefix { character in
      left -= character.utf8.count
      return left >= 0
    }
    return Skill(id, description: String(text), tags: tags)
  }

  package func message(contact: String?) -> AnycastSkillInfo {
    var tags = tags
    if let contact { tags[Skill.contactTag] = contact }
    return AnycastSkillInfo(skillID: id, description: description, tags: tags)
  }
  package init(_ message: AnycastSkillInfo) {
    self.init(
      message.skillID, description: message.description,
      tags: message.tags.filter { !$0.key.hasPrefix(Skill.innerTags) })
  }
  static func contact(in message: AnycastSkillRegistration) -> String {
    message.skills.lazy.compactMap { $0.tags[contactTag] }.first ?? ""
  }
}

extension FoundAgent {
  /// A skill that is called by the name `queue`.
  init(queue: String, _ skill: Skill) {
    self.init(peerID: "", name: queue, skills: [skill], relay: QualifiedName(queue)?.cluster ?? "")
    skills[0].tags[Skill.queueTag] = queue
  }

  package init(_ message: AnycastSkillRegistration) {
    self.init(
      peerID: message.peerID, name: message.agentName, description: message.agentDescription,
      skills: message.skills.map { Skill($0) }, relay: message.homeRelayID,
      contact: Skill.contact(in: message))
  }
}
