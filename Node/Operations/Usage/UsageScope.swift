import Accounts
import AdminMessages
import NodeCore
import Token

/// The rows of usage that a key may see. The scope `usage` shows all rows of the tenant. An agent's key shows the agent's own
/// calls, and the callers of the skills that it may inspect. A guest sees the calls of its own tenant.
struct UsageScope: Sendable {
  private let principal: Principal
  /// nil: the key sees all rows that `narrow` leaves.
  private let skills: InspectionScope?
  /// The proved name; empty: the key may act under any name of its tenant.
  private let agent: String

  /// Throws `forbidden`.
  init(_ holder: KeyHolder) throws(Fault) {
    principal = holder.principal
    agent = holder.standing.party.name
    guard !principal.anonymous, !holder.scopes.isDisjoint(with: [.usage, .channels]) else {
      throw Fault(.forbidden, "the token lacks the scope `usage`")
    }
    let seesAll: Bool = principal.isOfPeer || holder.scopes.contains(.usage)
    skills =
      seesAll
      ? nil
      : try InspectionScope(
        holder.principal, holder.scopes, holder.binding, standing: holder.standing)
  }

  /// Limits a query to the key's account. Throws `forbidden` if it names another one.
  func narrow(_ query: AdminCallUsageQuery) throws(Fault) -> AdminCallUsageQuery {
    let names: [String] =
      principal.isOfPeer ? [query.account, query.callerTenant] : [query.account]
    guard names.allSatisfy({ $0.isEmpty || $0 == principal.org }) else {
      throw Fault(.forbidden, "this key may see only the usage of \(principal.org)")
    }
    var own: AdminCallUsageQuery = query
    own.account = accountName(of: principal.org)
    if principal.isOfPeer { own.callerTenant = principal.org }
    return own
  }

  func visiblePart(of page: AdminCallUsagePage) -> AdminCallUsagePage {
    guard let skills else { return page }
    let rows: [AdminCallUsage] = page.rows.filter { skills.contains($0.skill) || isCaller(in: $0) }
    return AdminCallUsagePage(rows: rows, next: page.next)
  }

  private func isCaller(in row: AdminCallUsage) -> Bool {
    row.callerTenant == principal.org && (agent.isEmpty || isSameText(agent, row.callerAgent))
  }
}
