import Base
import BaseCrypto
import Credentials
import MLSCrypto

@testable import AgentChannels
@testable import AgentKit
@testable import MLS

/// What strangers and faulty members publish.
enum Forgery {
  static let groupID = ChannelGroup.id(SimRelay.channel)

  /// `secret`: of the invitation that the package proves.
  static func keyPackage(
    _ name: String, notAfter: UInt64 = .max, secret: InvitationSecret? = nil,
    credential: AgentCredential? = nil, group: [UInt8]? = groupID,
    capabilities: Capabilities = ChannelGroup.capabilities
  ) throws -> KeyPackageSecrets {
    try .make(
      name, try SignatureKey.generate(ChannelEngine.suite), lifetime: 0...notAfter,
      credential: credential, group: group, secret: secret, capabilities: capabilities)
  }

  /// An encrypted message whose clear header is right and whose content is noise.
  static func noise(epoch: UInt64, isCommit: Bool, group: [UInt8] = groupID) -> [UInt8] {
    let message = PrivateMessage(
      group: group, epoch: epoch, contentType: isCommit ? 3 : 1, associated: [],
      senderData: Random.bytes(28), ciphertext: Random.bytes(48))
    return MLSMessage(.privateMessage(message)).encoded
  }

  /// A valid proposal by which somebody outside the group asks to be added.
  static func outsiderProposal(epoch: UInt64) throws -> [UInt8] {
    let own = try keyPackage("outsider")
    let framed = FramedContent(
      group: groupID, epoch: epoch, sender: .newMemberProposal, associated: [],
      content: .proposal(.add(own.package)))
    let signed = try AuthenticatedContent.sign(
      framed, as: .publicMessage, context: nil, with: own.signatureKey)
    let message = PublicMessage(framed: framed, auth: signed.auth, membershipTag: nil)
    return MLSMessage(.publicMessage(message)).encoded
  }

  enum Flaw: CaseIterable {
    /// Every member can see that nobody can apply it.
    case confirmationTag
    /// Each member knows only that its own path secret is wrong.
    case pathSecrets
  }

  /// A commit that a member has signed, and that nobody can apply.
  static func commit(by member: ChannelGroup, _ flaw: Flaw) throws -> [UInt8] {
    let own = try member.mls.commit([])
    guard case .publicMessage(let valid) = own.message.body,
      case .commit(var commit) = valid.framed.content
    else { throw Violation("a commit is not in the clear") }
    if flaw == .pathSecrets, let path = commit.path {
      for index in path.nodes.indices {
        commit.path?.nodes[index].sealed = path.nodes[index].sealed.map { sealed in
          var wrong = sealed
          wrong.ciphertext[0] ^= 1
          return wrong
        }
      }
    }
    var signed = try AuthenticatedContent.sign(
      member.mls.framed(.commit(commit), []), as: .publicMessage, context: member.mls.epoch.context,
      with: member.mls.signatureKey)
    signed.auth.confirmationTag = Random.bytes(32)
    return try member.mls.protect(signed).encoded
  }
}
