@testable import AgentChannels
@testable import AgentKit

/// The promise of roles: all members of an epoch have one group and one roster, and nothing in it comes from a guest's commit.
struct RoleChecker {
  /// Programs that break the rules, as `tenant/name`. Their errors need no explanation.
  var offenders: Set<String> = []
  /// The relay may lose or void a commit that some have applied, so an epoch may have two groups.
  var mayFork = false
  /// Roles are not enforced, so a guest's addition holds.
  var allowsOutsiders = false
  /// Members that an agent of the channel's tenant has asked to remove.
  private var removable: Set<String> = []
  private var groups: [UInt64: [UInt8]] = [:]
  private var rosters: [[UInt8]: Roster] = [:]

  mutating func receive(_ change: GroupChange, by program: SimProgram) {
    guard case .remove(let label) = change, !program.isGuest else { return }
    removable.formUnion([label, "\(AgentWorld.home)/\(label)"])
  }

  /// The program has begun an epoch.
  mutating func check(_ group: ChannelGroup, of program: SimProgram) throws {
    let membership = group.membership
    let who = "\(program.label) in epoch \(group.epoch)"
    if groups.updateValue(group.fingerprint, forKey: group.epoch) ?? group.fingerprint
      != group.fingerprint, !mayFork, !offenders.isEmpty
    {
      throw Violation("\(who) has another group than the others")
    }
    if rosters.updateValue(membership.roster, forKey: group.fingerprint) ?? membership.roster
      != membership.roster
    {
      throw Violation("\(who) has another roster than the others")
    }
    if Set(group.members).count != group.members.count {
      throw Violation("\(who) has two members of one label")
    }
    if !allowsOutsiders, membership.list.contains(where: { $0.name == "outsider" }) {
      throw Violation("\(who) has a member that nobody added")
    }
    guard !offenders.isEmpty else { return }
    guard membership.enforcesRoles, membership.roster.invitations.isEmpty,
      membership.list.allSatisfy({ $0.tenant == AgentWorld.home || $0.role == .member }),
      membership.roster.entries.values.allSatisfy({ !$0.isLeaving })
    else { throw Violation("\(who) has a roster that no admin wrote") }
    for event in membership.events where event.kind == .removed {
      let name = "\(event.member?.tenant ?? "")/\(event.member?.name ?? "")"
      if !removable.contains(name) {
        throw Violation("\(who) lacks \(name), whom no admin removed")
      }
    }
  }
}
