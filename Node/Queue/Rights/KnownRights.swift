import Base
public import Rights

/// The policies and bans that the queues of one loop enforce. The queues share this object, so a change costs nothing for a
/// queue that sleeps.
///
/// Until a starting node has caught up on the rights, its queues neither start nor cancel calls by them, and refuse streams
/// only as `unavailable`. The waiting calls then show the obstacle `stale_policy`.
public final class KnownRights {
  /// The editions at which an account's policies or bans have last changed, and have last taken a right away.
  private struct Changes {
    var latest: Int = 0
    var stricter: Int = 0
  }

  /// The accounts without rules that are remembered, and the certificates that are.
  private static let mostRemembered: Int = 4_096

  public private(set) var table: RightsTable = RightsTable()
  /// False: the table may be outdated, so no call starts, and none is cancelled.
  public private(set) var isCurrent: Bool
  private(set) var edition: Int = 0
  private var changes: [String: Changes] = [:]
  /// The value for the accounts without an entry in `changes`.
  private var forgotten: Changes = Changes()
  private var certificates: [[UInt8]: AgentCertificate] = [:]

  public init(isCurrent: Bool = true) { self.isCurrent = isCurrent }

  /// Takes time in proportion to the tenants that have a policy or a ban.
  public func receive(_ next: RightsTable, isCurrent: Bool = true) {
    let old: RightsTable = exchange(&table, with: next)
    self.isCurrent = isCurrent
    edition += 1
    for (tenant, policy) in next.policies where policy != old.policies[tenant] {
      let before: PolicyTerms = old.policies[tenant]?.terms ?? PolicyTerms()
      note(tenant, isStricter: policy.terms.mayRefuseMore(than: before))
    }
    for (tenant, bans) in next.bans where bans != old.bans[tenant] {
      note(tenant, isStricter: bans.contains { $0.cause != .suspended })
    }
    for tenant in old.policies.keys where next.policies[tenant] == nil { note(tenant) }
    for tenant in old.bans.keys where next.bans[tenant] == nil { note(tenant) }
    guard changes.count > next.policies.count + next.bans.count + Self.mostRemembered else {
      return
    }
    changes = [:]
    forgotten = Changes(latest: edition, stricter: edition)
  }

  private func note(_ tenant: String, isStricter: Bool = false) {
    let account: String = accountName(of: tenant)
    let stricter: Int = isStricter ? edition : changes[account, default: forgotten].stricter
    changes[account] = Changes(latest: edition, stricter: stricter)
  }

  func hasChanged(for accounts: [String], since edition: Int) -> Bool {
    accounts.contains { changes[$0, default: forgotten].latest > edition }
  }

  func isStricter(for accounts: [String], since edition: Int) -> Bool {
    accounts.contains { changes[$0, default: forgotten].stricter > edition }
  }

  /// Decodes a certificate. The skills of one worker share the check of its signature.
  func certificate(_ bytes: [UInt8]) -> AgentCertificate? {
    if let known = certificates[bytes] { return known }
    if certificates.count >= Self.mostRemembered { certificates = [:] }
    certificates[bytes] = try? AgentCertificate(decoding: bytes)
    return certificates[bytes]
  }
}

extension PolicyTerms {
  fileprivate func mayRefuseMore(than old: PolicyTerms) -> Bool {
    if revoked != old.revoked || callers.count != old.callers.count { return true }
    return old.callers.contains { skill, before in
      callers[skill].map { !Set($0.map(\.who)).isSuperset(of: before.map(\.who)) } ?? true
    }
  }
}
