import AgentBase
import Base
import BaseCrypto
import CallCrypto
package import MLS

/// The holder of an invitation asks to be added. Only the key package is signed; the rest is the relay's word.
package struct JoinRequest: Sendable {
  package var id: String
  package var package: KeyPackage
  /// nil: an older relay does not say, and the agent counts as one of the channel's tenant.
  package var tenant: String?
  var inviteID: String?

  package init(id: String, package: KeyPackage, tenant: String? = nil, inviteID: String? = nil) {
    self.id = id
    self.package = package
    self.tenant = tenant
    self.inviteID = inviteID
  }

}

/// Decides which join requests go into a commit.
///
/// An admin refuses a spent key package unless its leaf is still in the tree unchanged. The Welcome may be lost then, so
/// the admin adds the agent again after `welcomeTimeout`, in no higher role.
struct Admissions {
  struct Refusal {
    var request: JoinRequest
    var reason: String
    /// The request is not left to other admins, and the joiner is told.
    var isFinal: Bool
  }

  /// A member that has added the agent of a request should have delivered its Welcome within this time.
  private static let welcomeTimeout = Interval.seconds(12)
  private static let requestsKnown = 4_096

  /// Requests whose agents are in the group, with the time when that was first seen.
  private var added: [String: Instant] = [:]
  /// The token API offers a request again until it is answered.
  private var reported: Set<String> = []
  /// Requests that no commit can meet, since the host last took them.
  var refused: [Refusal] = []

  /// All requests that are valid together. The rest stays at the token API, which offers it again.
  mutating func plan(_ requests: [JoinRequest], _ group: ChannelGroup, at now: Now) -> CommitPlan? {
    if added.count > Admissions.requestsKnown { added = [:] }
    if reported.count > Admissions.requestsKnown { reported = [] }
    var invitations = group.membership.roster.invitations
    // A roster allows one Unicode spelling of a name in each tenant, so this set compares strings, not bytes.
    var names: Set<[String]> = []
    var chosen: [(request: JoinRequest, joiner: Joiner)] = []
    for request in requests where isDue(request, group, at: now.monotonic) {
      guard let joiner = judge(request, group, invitations, at: now) else { continue }
      if group.isOutranked(joiner) {
        refuse(request, "it would replace an admin, and is invited as a member", isFinal: true)
      } else if group.isReplaced(by: joiner) {
        refuse(request, "it has this agent's own name", isFinal: false)
      } else if names.insert([joiner.name.tenant, joiner.name.name]).inserted {
        chosen.append((request, joiner))
        Admissions.spend(joiner, &invitations)
      }
    }
    func isValid(_ some: [(request: JoinRequest, joiner: Joiner)]) -> Bool {
      group.mls.canCommit(some.flatMap { group.addition(of: $0.joiner) })
    }
    if !isValid(chosen) {
      for one in chosen where !isValid([one]) {
        refuse(one.request, "its key package is not acceptable", isFinal: false)
      }
      chosen.removeAll { !isValid([$0]) }
      if !isValid(chosen) { chosen = Array(chosen.prefix(1)) }
    }
    if chosen.isEmpty { return nil }
    let joiners = chosen.map { $0.joiner }
    return CommitPlan(
      changes: joiners.flatMap { group.addition(of: $0) },
      welcomeTo: chosen.map { $0.request.id }.joined(separator: ","), joiners: joiners
    ) { roster in
      for joiner in joiners { Admissions.spend(joiner, &roster.invitations) }
    }
  }

  private static func spend(_ joiner: Joiner, _ invitations: inout [OpenInvitation]) {
    guard let id = joiner.secret?.id, let index = invitations.firstIndex(where: { $0.id == id }),
      invitations[index].usesLeft > 0
    else { return }
    invitations[index].usesLeft -= 1
  }

  /// The agent of a request with the terms on which it gets in; nil: not by this admin.
  private mutating func judge(
    _ request: JoinRequest, _ group: ChannelGroup, _ invitations: [OpenInvitation], at now: Now
  ) -> Joiner? {
    let membership = group.membership
    let leaf = Leaf(request.package.leaf)
    // The seat that this very request has got, whose Welcome may be lost.
    let seat = membership.leaves.first { $1 == leaf }.flatMap { membership.members[$0.key] }
    let isRepeated = seat != nil
    if let reason = Admissions.misuse(of: request.package, group, isRepeated) {
      refuse(request, reason, isFinal: true)
      return nil
    }
    var joiner = Joiner(request.package, tenant: request.tenant, home: membership.home)
    let proof = request.package.extensions.first { $0.type == Roster.extensionType }?.data
    let named = invitations.first { proof?.starts(with: $0.id) == true }
    if let invitation = named ?? invitations.first(where: { $0.relayID == request.inviteID }) {
      if let reason = Admissions.breach(of: invitation, by: request, isRepeated, at: now) {
        refuse(request, reason, isFinal: true)
        return nil
      }
      // An admin that has the secret will get the request again.
      guard let secret = membership.secrets[invitation.id], membership.canVerify else { return nil }
      let expected = secret.joinProof(
        group: group.mls.id, name: Array(joiner.name.name.utf8), key: joiner.key)
      joiner.role = .member
      if Secret(expected).equals(proof ?? []) {
        if secret.needsCredential {
          guard let certified = certify(request, group) else { return nil }
          joiner = certified
        } else {
          joiner.tenant = invitation.tenant
          joiner.role = invitation.role
        }
        joiner.isVerified = true
        joiner.secret = secret
      }
    } else if proof != nil {
      refuse(request, "its invitation is not open in this channel", isFinal: true)
      return nil
    }
    // A replay must not undo a demotion.
    if seat?.role == .member { joiner.role = .member }
    guard let reason = group.refusal(of: joiner) else { return joiner }
    refuse(request, reason, isFinal: true)
    return nil
  }

  /// The agent of a request, if its credential proves the tenant that the relay names.
  private mutating func certify(_ request: JoinRequest, _ group: ChannelGroup) -> Joiner? {
    // The joiner would refuse any other admin's Welcome.
    guard group.speaksForTenant else {
      refuse(request, "this admin has no valid credential of the channel's tenant", isFinal: false)
      return nil
    }
    let joiner = Joiner(request.package, tenant: request.tenant, home: group.membership.home)
    guard let problem = group.standing(of: joiner).problem else { return joiner }
    // An inviter may trust more roots than this admin.
    refuse(request, problem, isFinal: group.isOwner)
    return nil
  }

  /// Why a key package cannot be its agent's present request to join; nil: it can.
  private static func misuse(of package: KeyPackage, _ group: ChannelGroup, _ isRepeated: Bool)
    -> String?
  {
    if group.knows(package), !isRepeated { return "its key package was used before" }
    let asked = package.extensions.first { $0.type == MemberProof.requestExtension }?.data
    // A group of another library may have an id that no joiner can know.
    let isForAnother = asked.map { $0 != group.mls.id && $0.count == group.mls.id.count } ?? true
    guard Leaf(package.leaf).proof != nil, isForAnother else { return nil }
    return "its key package was not made to join this channel"
  }

  /// `isRepeated`: the request has spent its use already, and its Welcome was lost.
  private static func breach(
    of invitation: OpenInvitation, by request: JoinRequest, _ isRepeated: Bool, at now: Now
  ) -> String? {
    if invitation.expires <= now.unixSeconds { return "its invitation has expired or was revoked" }
    if invitation.usesLeft == 0, !isRepeated { return "its invitation is used up" }
    guard invitation.needsCredential || request.tenant ?? invitation.tenant == invitation.tenant
    else {
      return "its invitation is for another tenant"
    }
    return nil
  }

  private mutating func refuse(_ request: JoinRequest, _ reason: String, isFinal: Bool) {
    guard reported.insert(request.id).inserted else { return }
    refused.append(Refusal(request: request, reason: reason, isFinal: isFinal))
  }

  private mutating func isDue(_ request: JoinRequest, _ group: ChannelGroup, at now: Instant)
    -> Bool
  {
    let key = request.package.leaf.signatureKey
    guard group.knows(request.package),
      group.membership.leaves.values.contains(where: { $0.key == key })
    else { return true }
    let since = added[request.id, default: now]
    added[request.id] = since
    return now - since > Admissions.welcomeTimeout
  }
}
