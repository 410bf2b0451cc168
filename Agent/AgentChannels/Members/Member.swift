import Base
import CallCrypto
import Credentials

/// What a member may do. Admins add, remove, invite and close; every member sends, updates its own keys and leaves.
public enum Role: String, Sendable, CaseIterable {
  case admin, member
}

/// A member of a channel, as one agent sees it.
public struct Member: Sendable, Equatable {
  /// Ends in `@cluster` for a guest from a peer, and for all members of a peer's channel.
  /// nil: an older SDK added the member, and nobody recorded its tenant.
  public var tenant: String?
  public var name: String
  /// The name in `AgentChannel.members` and `AgentMessage.sender`: `tenant/name` for a guest whose name is ambiguous.
  public var label: String
  /// The public key that signs its messages.
  public var key: [UInt8]
  public var role: Role
  /// The key is proved to be this member's without the relay's word: by a credential, an invitation's secret or its fingerprint.
  public var isVerified: Bool
  /// false: the member runs an older SDK, which applies any commit.
  public var enforcesRoles: Bool

  /// SHA-256 of the key, in hexadecimal. Compare it with the member's `Agent.fingerprint` over another medium.
  public var fingerprint: String { Member.fingerprint(of: key) }

  package static func fingerprint(of key: [UInt8]) -> String { Fingerprint.of(key) }

  package func qualified(at peer: String?) -> Member {
    var member = self
    member.tenant = tenant.map { MemberName.qualified($0, at: peer) }
    return member
  }
}

/// The protections that hold in a channel.
public struct Protection: Sendable, Equatable {
  /// Every member rejects a commit that its author's role forbids. false while `olderMembers` has any, and until the next commit.
  public var enforcesRoles: Bool
  /// Only verified members get in.
  public var requiresVerified: Bool
  /// Labels of the members that run an older SDK.
  public var olderMembers: [String]
}

/// A change of a channel's members, or an attempt at one.
public struct MemberEvent: Sendable, Equatable {
  public enum Kind: String, Sendable {
    case joined, left, removed
    case roleChanged = "role_changed"
    /// A member of this tenant and name has another key than before, and no trusted credential proves it.
    case keyChanged = "key_changed"
    case verified
    /// This agent has refused a join request.
    case refused
    /// The member has published a commit that its role forbids. It changed nothing.
    case forbiddenCommit = "forbidden_commit"
    case protectionChanged = "protection_changed"
  }
  /// Counts the events of this agent's membership, from 1.
  public var number: UInt64
  public var kind: Kind
  public var member: Member?
  public var detail: String

  package init(number: UInt64, kind: Kind, member: Member? = nil, detail: String) {
    self.number = number
    self.kind = kind
    self.member = member
    self.detail = detail
  }

}
