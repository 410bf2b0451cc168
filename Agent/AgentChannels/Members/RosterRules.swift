/// Judges a commit from the group's state alone, so that every member comes to the same verdict.
///
/// - A member may update its keys, mark itself as leaving, and remove members that have that mark.
/// - An admin may also add and remove members, and change roles.
/// - A verified admin may also mark members as verified, and open verified invitations.
/// - Nobody may change a member's tenant, name or signature key, change the group's extensions, or stop requiring verified
///   members.
struct RosterRules {
  let old: Roster
  /// The roster that the commit claims.
  let new: Roster
  let change: TreeChange
  /// The channel's tenant.
  let home: String

  /// The rule that the commit breaks; nil: none.
  var violation: String? {
    guard let author = old.entries[change.committer] else { return "its author is no member" }
    if let broken = violationByAnybody { return broken }
    return author.role == .admin ? violation(byAdmin: author) : violationByMember
  }

  private var violationByAnybody: String? {
    guard Set(new.entries.keys) == Set(change.after.keys), !new.isProvisional else {
      return "its roster does not list the group's members"
    }
    for leaf in change.remaining {
      guard let before = change.before[leaf], let after = change.after[leaf],
        before.credential == after.credential, before.key == after.key, after.enforcesRoles,
        old.entries[leaf]?.tenant == new.entries[leaf]?.tenant
      else { return "it changes a member's tenant, name, signature key or capabilities" }
    }
    let expected = old.following(change, home: home)
    if new.formerNames != expected.formerNames || new.additions != expected.additions {
      return "it changes the record of former members"
    }
    if old.requiresVerified, !new.requiresVerified { return "it stops requiring verified members" }
    if new.requiresVerified, !new.canRequireVerified(change.after) {
      return "the channel requires verified members"
    }
    return nil
  }

  var violationByMember: String? {
    if !change.added.isEmpty { return "only an admin adds members" }
    if change.removed.contains(where: { old.entries[$0]?.isLeaving != true }) {
      return "only an admin removes members"
    }
    var allowed = old.following(change, home: home)
    if new.entries[change.committer]?.isLeaving == true {
      allowed.entries[change.committer]?.isLeaving = true
    }
    return new == allowed ? nil : "only an admin changes roles and invitations"
  }

  private func violation(byAdmin author: Roster.Entry) -> String? {
    for leaf in change.added {
      let tenant = new.entries[leaf]?.tenant
      let name = change.after[leaf]?.name
      // Nobody has recorded the tenant of an agent that came by a proposal.
      if tenant == nil { continue }
      let isTaken = change.after.contains {
        $0 != leaf && $1.name == name && new.entries[$0]?.tenant == tenant
      }
      if isTaken { return "it adds a second member of one tenant and name" }
    }
    if author.isVerified { return nil }
    let verifies = new.entries.contains { leaf, entry in
      entry.isVerified && (change.added.contains(leaf) || old.entries[leaf]?.isVerified != true)
    }
    guard !verifies, [old.invitations, old.endedInvitations].contains(new.invitations) else {
      return "only a verified admin verifies members"
    }
    return nil
  }
}
