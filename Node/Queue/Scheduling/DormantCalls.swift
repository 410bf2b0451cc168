import ChannelMessages

/// The waiting calls that are no part of the backlog, since more workers would not start them sooner.
struct DormantCalls {
  enum Cause {
    /// The caller has asked for a later start, or has yet to answer a question.
    case delayed
    /// The caller's rights do not let the call start.
    case forbidden
    /// The first call of its group waits for a delay, a retry or an answer.
    case group
  }

  private let host: String
  private(set) var count = 0
  /// The calls of the skill's own tenant among them.
  private(set) var ownCount: Int = 0
  /// By tenant. No set is empty.
  private(set) var forbidden: [String: Set<Call>] = [:]

  init(of tenant: String) { host = tenant }

  /// `cause` nil: the call is not dormant. A call ends before it is deleted, so its row still names its tenant.
  mutating func update(_ call: Call, _ cause: Cause?) {
    let before = exchange(&call.dormancy, with: cause)
    if before == cause { return }
    let tenant = call.row.tenant
    let change: Int = before == nil ? 1 : cause == nil ? -1 : 0
    count += change
    if tenant == host { ownCount += change }
    if cause == .forbidden { forbidden[tenant, default: []].insert(call) }
    if before == .forbidden { forbidden[tenant]?.remove(call) }
    if forbidden[tenant]?.isEmpty == true { forbidden[tenant] = nil }
  }
}
