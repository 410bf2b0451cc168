import ChannelMessages

/// The waiting calls that are no part of the backlog, since more workers would not start them sooner.
struct DormantCalls {
  enum Cause {
    /// The caller has asked for a later start.
    case delayed
    /// The queue's terms do not admit the caller's tenant.
    case forbidden
  }

  private(set) var count = 0
  /// By tenant. No set is empty.
  private(set) var forbidden: [String: Set<Call>] = [:]

  /// `cause` nil: the call is not dormant. A call ends before it is deleted, so its row still names its tenant.
  mutating func update(_ call: Call, _ cause: Cause?) {
    let before = exchange(&call.dormancy, with: cause)
    if before == cause { return }
    if before == nil { count += 1 }
    if cause == nil { count -= 1 }
    let tenant = call.row.tenant
    if cause == .forbidden { forbidden[tenant, default: []].insert(call) }
    if before == .forbidden { forbidden[tenant]?.remove(call) }
    if forbidden[tenant]?.isEmpty == true { forbidden[tenant] = nil }
  }
}
