internal import Base
internal import Rights

/// Applies tenants' policies to the skills that a viewer sees. A search decides once for all skills that share a list of callers.
struct PolicyFilter: Sendable {
  private struct Groups: Sendable {
    let policy: TenantPolicy
    /// The tenant's skills by the key of their list of callers; nil: the policy has no list for them.
    var members: [NamePattern?: [Posting]] = [:]
  }

  var rights: RightsTable = RightsTable() {
    didSet { groups = groups.filter { rights.policies[$0.key] === $0.value.policy } }
  }
  /// By tenant, made by the first search that needs them.
  private var groups: [String: Groups] = [:]

  /// Takes the name of a skill that is added or removed.
  mutating func receiveChange(of name: String) {
    if !groups.isEmpty, let tenant = SkillName(name)?.tenant { groups[tenant] = nil }
  }

  /// Returns whether the viewer sees a skill; nil: no policy has a say.
  func shows(_ name: String, workerCallers: [String], to viewer: Viewer) -> Bool? {
    guard let party = viewer.judgedParty, let queue = QueueName(name),
      rights.policies[queue.tenant] != nil
    else { return nil }
    return queue.tenant == party.tenant && viewer.mayServe(queue.skill)
      || admits(party, to: queue, workerCallers: workerCallers)
  }

  /// `visible` has the skills that the workers' `callers` open to the viewer.
  mutating func apply(
    to visible: inout Selection, for viewer: Viewer, _ labels: PostingLists<Label>, names: [String]
  ) {
    guard let party = viewer.judgedParty else { return }
    for (tenant, policy) in rights.policies where tenant == policy.tenant {
      let isOwn: Bool = tenant == party.tenant
      if isOwn && viewer.skills == nil || labels.count(under: .tenant(tenant)) == 0 { continue }
      let skill: (Posting) -> String = {
        String(decoding: names[$0.number].utf8.dropFirst(tenant.utf8.count + 1), as: UTF8.self)
      }
      if groups[tenant] == nil {
        let members = Dictionary(grouping: labels[.tenant(tenant)]) {
          policy.callersKey(of: skill($0))
        }
        groups[tenant] = Groups(policy: policy, members: members)
      }
      for (_, members) in groups[tenant]?.members ?? [:] {
        guard let queue = QueueName(names[members[0].number]) else { continue }
        if !admits(party, to: queue, workerCallers: ["*"]) {
          visible.subtract(isOwn ? members.filter { !viewer.mayServe(skill($0)) } : members)
        } else if !isOwn, admits(party, to: queue, workerCallers: []) {
          visible.insert(members.filter { !labels.contains($0.number, under: .hasCallers) })
        }
      }
    }
  }

  /// The node has checked the viewer's credential, and a search needs no certificate. So the viewer is judged as a stored call.
  private func admits(_ party: Party, to queue: QueueName, workerCallers: [String]) -> Bool {
    let grants = RightsTable.Grants(workerCallers: workerCallers)
    return rights.decide(party, calling: queue, grants, .stored(createdUnixMs: .max)).isAllowed
  }
}
