public import Base
internal import Digest

/// A tenant that is near a limit, or has reached it.
public struct LimitUse: Equatable, Sendable {
  public enum Limit: String, CaseIterable, Sendable {
    case stored, bytes, messages, tokens, calls, skills
  }
  /// The share of a limit from which on a tenant is near it.
  public static let near = 0.8
  /// How long a tenant counts as having reached its limit of calls after a refusal.
  static let refusalLogInterval = Interval.minutes(1)

  public var org: String
  public var limit: Limit
  public var used: UInt64
  /// Never 0.
  public var most: UInt64

  public var share: Double { Double(used) / Double(most) }
  public var isReached: Bool { used >= most }

  /// The bytes that a partner may have in one skill of a tenant. Its results in a few skills could use up the tenant's
  /// limit, so in the last tenth only small jobs finish.
  public static func partnerShare(stored: UInt64, limit: UInt64) -> UInt64 {
    stored < limit - limit / 10 ? limit / 4 : limit / 1_000
  }
}

/// The token buckets that all keys of a tenant share. Not persisted.
struct CallBudget {
  enum Kind { case request, poll, stream }
  private var requests = RateBucket()
  private var polls = RateBucket()
  private var streams = RateBucket()
  /// Monotonic.
  private(set) var refusedAt: Instant?

  mutating func take(_ kind: Kind, perSecond rate: Int, at now: Instant) -> Bool {
    let burst = rate * TenantLimits.burstSeconds
    let isGranted =
      switch kind {
      case .request: requests.take(at: now, perSecond: rate, burst: burst)
      case .poll: polls.take(at: now, perSecond: rate, burst: burst)
      case .stream: streams.take(at: now, perSecond: rate, burst: burst)
      }
    if !isGranted { refusedAt = now }
    return isGranted
  }
}

extension TokenEngine {
  /// Changes whenever `limitedTenants` may have.
  public var limitsRevision: UInt64 { accounts.limitsRevision }

  /// The tenants here that have any limit.
  public var limitedTenants: [(org: String, limits: TenantLimits, skills: UInt64)] {
    accounts.byID.values.compactMap {
      $0.limits == .unlimited && $0.skillLimit == 0
        ? nil : ($0.record.org, $0.limits, $0.skillLimit)
    }
  }

  /// The tenants here that are near a limit or have reached it, the highest share first. `stored`: an org's bytes on all nodes.
  /// `skills`: its skills on all nodes, and the limit that applies.
  public func limitUses(
    at now: Now, stored: (String) -> UInt64,
    skills: (String) -> (count: UInt64, limit: UInt64) = { _ in (0, 0) }
  ) -> [LimitUse] {
    var found: [LimitUse] = []
    let day = UsageRow.day(now.wall)
    for account in accounts.byID.values where account.record.state == .active {
      let org = account.record.org
      let quota = account.record.quota
      let limits = account.limits
      func look(_ limit: LimitUse.Limit, _ used: UInt64, of most: UInt64) {
        let use = LimitUse(org: org, limit: limit, used: used, most: most)
        if most > 0, use.share >= LimitUse.near { found.append(use) }
      }
      let today = account.used(day)
      look(.bytes, today.bytes, of: quota.bytesPerDay)
      look(.messages, today.messages, of: quota.messagesPerDay)
      look(.tokens, today.tokens, of: quota.tokensPerDay)
      if limits.storedBytes > 0 { look(.stored, stored(org), of: limits.storedBytes) }
      let (count, limit) = skills(org)
      look(.skills, count, of: limit)
      if let refused = account.calls.refusedAt,
        now.monotonic - refused < LimitUse.refusalLogInterval
      {
        look(.calls, limits.callsPerSecond, of: limits.callsPerSecond)
      }
    }
    return found.sorted { ($1.share, $0.org) < ($0.share, $1.org) }
  }

  func changeLimits(
    _ org: String, _ change: LimitsChange, _ caller: Caller
  ) throws(Fault) -> Decision {
    let account = try account(named: org)
    let limits = try account.limits.applying(change)
    if limits == account.limits { return .answer(.limits(limits)) }
    let subject = change.channel.isEmpty ? org : change.channel
    let values: [AuditValue] = AuditValue.changes(
      from: account.limits.auditFacts(channel: change.channel),
      to: limits.auditFacts(channel: change.channel))
    return .change(
      Change(
        mutations: [.putLimits(account.record.id, created: account.record.created, limits)],
        reply: .limits(limits), effects: [caller.audit("tenant.limits", subject, values)]))
  }

  func setSkillLimit(_ org: String, _ most: UInt64, _ caller: Caller) throws(Fault) -> Decision {
    let tenant: TenantRecord = try account(named: org).record
    let value: AuditValue = .change(
      "skills", old: accounts[tenant.id].map { "\($0.skillLimit)" }, new: "\(most)")
    return .change(
      Change(
        mutations: [.putSkillLimit(tenant.id, created: tenant.created, most)],
        reply: .skillLimit(most), effects: [caller.audit("tenant.limits", org, [value])]))
  }

  /// Counts a call against the budget of the key's tenant.
  mutating func charge(
    _ kind: CallBudget.Kind, to principal: Principal, at now: Now
  ) throws(Fault) {
    guard accounts[principal.account]?.keys[principal.key]?.isActive(now.wall) == true else {
      return
    }
    try charge(kind, to: principal.account, at: now)
  }

  mutating func charge(_ kind: CallBudget.Kind, to account: TenantID, at now: Now) throws(Fault) {
    guard let rate = accounts[account]?.limits.callsPerSecond, rate > 0 else { return }
    if !accounts[account]!.calls.take(kind, perSecond: Int(rate), at: now.monotonic) {
      throw Fault(.rateLimited, "more calls of this tenant than its limit of \(rate) a second")
    }
  }
}

extension TokenRows {
  /// The keys of the tenants' own rows and of their limits: from the first on, before the second.
  public static let tenants = (from: [RowKind.tenant], to: [RowKind.tenant + 1])

  /// nil: not a row of limits with a retention.
  static func pausingRetention(_ row: Row) -> Row? {
    guard case .putLimits(_, let created, var limits)? = Mutation(row), limits.hasRetention else {
      return nil
    }
    limits.isRetentionPaused = true
    return Row(key: row.key, value: limits.rowValue(created: created))
  }
}
