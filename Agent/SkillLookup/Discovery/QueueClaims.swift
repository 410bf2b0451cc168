internal import Base
internal import CallCrypto
internal import Codec
package import MLSCrypto
package import RegistryMessages

/// Proves that an agent of the registry serves the queue in its tag `posthouse.queue`. Anybody can write that tag, so the
/// queue's identity signs the agent's peer id and the skill's text.
package struct QueueClaims: Sendable {
  private static let label = "posthouse registration"
  /// Returns the identity of a queue that this agent has served.
  let identity: @Sendable (_ queue: String) -> SignatureKey?

  package init(identity: @escaping @Sendable (_ queue: String) -> SignatureKey?) {
    self.identity = identity
  }

  /// Adds the proof, if this agent serves the queue. One tag stays free for the registry, which adds the owner.
  package func proving(_ skill: AnycastSkillInfo, of peerID: String) -> AnycastSkillInfo {
    guard skill.tags.count + 2 <= Limits.registryTags, let queue = skill.tags[Skill.queueTag],
      let identity = identity(queue),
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
      .isValid(.calls)
  }

  private static func content(_ skill: AnycastSkillInfo, _ peerID: String) -> [UInt8] {
    AnycastRegisterSkillsRequest(peerID: peerID, skills: [Skill(skill).message(contact: nil)])
      .encoded()
  }
}
