internal import Base
internal import Codec
internal import MLSCrypto
internal import RegistryMessages

internal import class Report.Lock

/// Proves that an agent of the registry serves the queue in its tag `posthouse.queue`. Anybody can write that tag, so the
/// queue's identity signs the agent's peer id and the skill's text.
final class QueueClaims: Sendable {
  private static let label = "posthouse registration"
  /// The identities of the queues that this agent has served, by name.
  private let identities = Lock<[String: SignatureKey]>([:])

  func noteServing(_ queue: QueueName, as identity: SignatureKey) {
    identities.withLock { $0[queue.description] = identity }
  }

  /// Adds the proof, if this agent serves the queue. One tag stays free for the registry, which adds the owner.
  func proving(_ skill: AnycastSkillInfo, of peerID: String) -> AnycastSkillInfo {
    guard skill.tags.count + 2 <= Limits.registryTags, let queue = skill.tags[Skill.queueTag],
      let identity = identities.withLock({ $0[queue] }),
      let signature = try? identity.sign(Self.label, Self.content(skill, peerID))
    else { return skill }
    var proved = skill
    proved.tags[Skill.claimTag] = Text.hex(signature)
    return proved
  }

  static func isProved(_ skill: AnycastSkillInfo, of peerID: String, by identity: [UInt8]) -> Bool {
    guard let signature = skill.tags[Skill.claimTag].flatMap({ Text.hexDecode($0) }) else {
      return false
    }
    return SignedContent(content(skill, peerID), label, signature, by: identity)
      .isValid(ChannelEngine.suite)
  }

  private static func content(_ skill: AnycastSkillInfo, _ peerID: String) -> [UInt8] {
    AnycastRegisterSkillsRequest(peerID: peerID, skills: [Skill(skill).message(contact: nil)])
      .encoded()
  }
}
