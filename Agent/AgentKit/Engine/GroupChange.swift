internal import Base
internal import MLS

/// The content of one commit.
struct CommitPlan {
  var changes: [Proposal] = []
  /// As `PendingCommit.welcomes` says. An agent that a member has proposed finds its Welcome at the relay.
  var welcomeTo = PendingCommit.relay
}

/// A change of the group that a caller wants. It is planned anew whenever another member's commit comes first.
enum GroupChange: Sendable {
  case rotateKeys
  /// The first commit of a new group, if an earlier group's members have to hear of it.
  case announce
  case add(KeyPackage, welcomeAtRelay: Bool)
  case admit([JoinRequest])
  case remove(String)
  /// Removes the members that have asked for it.
  case removeLeavers
  /// Removes members that do not know signals, as many as one commit may.
  case removeSignalless

  /// Returns nil when there is nothing to change.
  func plan(
    _ group: ChannelGroup, leavers: Set<[UInt8]>, _ admissions: inout Admissions, at now: Now
  ) throws(AgentError) -> CommitPlan? {
    switch self {
    case .rotateKeys: return CommitPlan()
    case .announce: return group.hasForerunner ? CommitPlan() : nil
    case .add(let package, let isAtRelay):
      let name = ChannelGroup.name(package.leaf.credential)
      guard name != group.ownName, !group.knows(package) else {
        throw AgentError(
          .mls, "conflict", "\(name) is in the channel by this key package already",
          remedy: "ask the agent for a new key package")
      }
      return CommitPlan(
        changes: group.addition(of: package), welcomeTo: isAtRelay ? PendingCommit.relay : "")
    case .admit(let requests): return admissions.plan(requests, group, at: now.monotonic)
    case .remove(let name): return GroupChange.plan(group.removal(of: name))
    case .removeLeavers: return GroupChange.removal(group) { leavers.contains($0.key) }
    case .removeSignalless: return GroupChange.removal(group) { !$0.knowsSignals }
    }
  }

  private static func removal(
    _ group: ChannelGroup, where goes: (ChannelGroup.Seat) -> Bool
  ) -> CommitPlan? {
    let seats = group.seats.filter { $0.leaf != group.ownLeaf && goes($0) }
    return plan(seats.prefix(MLSLimits.proposals).map { .remove(leaf: UInt32($0.leaf)) })
  }

  private static func plan(_ changes: [Proposal]) -> CommitPlan? {
    changes.isEmpty ? nil : CommitPlan(changes: changes)
  }
}

/// The holder of an invitation asks to be added.
struct JoinRequest: Sendable {
  var id: String
  var package: KeyPackage
}

/// Decides which join requests go into a commit.
struct Admissions {
  /// A member that has added the agent of a request should have delivered its Welcome within this time.
  private static let welcomeTimeout = Interval.seconds(12)
  private static let requestsKnown = 4_096

  /// Requests whose agents are in the group, with the time when that was first seen.
  private var added: [String: Instant] = [:]
  /// Requests that no commit can meet, since the host last took them.
  var refused: [JoinRequest] = []

  /// All requests that are valid together. The rest stays at the token API, which offers it again.
  mutating func plan(
    _ requests: [JoinRequest], _ group: ChannelGroup, at now: Instant
  ) -> CommitPlan? {
    if added.count > Admissions.requestsKnown { added = [:] }
    var names: Set<String> = []
    var chosen: [JoinRequest] = []
    for request in requests {
      let name = ChannelGroup.name(request.package.leaf.credential)
      if name == group.ownName {
        refused.append(request)
      } else if isDue(request, group, at: now), names.insert(name).inserted {
        chosen.append(request)
      }
    }
    func isValid(_ some: [JoinRequest]) -> Bool {
      group.mls.canCommit(some.flatMap { group.addition(of: $0.package) })
    }
    if !isValid(chosen) {
      refused += chosen.filter { !isValid([$0]) }
      chosen.removeAll { !isValid([$0]) }
      if !isValid(chosen) { chosen = [chosen[0]] }
    }
    if chosen.isEmpty { return nil }
    return CommitPlan(
      changes: chosen.flatMap { group.addition(of: $0.package) },
      welcomeTo: chosen.map(\.id).joined(separator: ","))
  }

  private mutating func isDue(_ request: JoinRequest, _ group: ChannelGroup, at now: Instant)
    -> Bool
  {
    guard group.knows(request.package) else { return true }
    let since = added[request.id, default: now]
    added[request.id] = since
    return now - since > Admissions.welcomeTimeout
  }
}
