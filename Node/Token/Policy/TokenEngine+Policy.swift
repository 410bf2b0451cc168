public import Base
internal import Digest
internal import Rights
public import TrustMessages

/// A tenant's policy as its account stores it.
struct PolicyRecord: Equatable {
  var policy: TenantPolicy
  /// The time at which the policy's root became the tenant's root.
  var registered: Instant

  func entry(of tenant: TenantRecord) -> RightsEntry {
    let version = RightsEntry.Version(
      era: tenant.created.nanoseconds, stamp: registered.nanoseconds)
    return RightsEntry(.policy(tenant.org), version, .policy(policy))
  }
}

/// A difference between an account and the board.
public enum PolicyRepair: Sendable, Equatable {
  /// The board lacks this entry.
  case publish(RightsEntry)
  /// The account of this tenant requires `restorePolicy`.
  case restore(String)
  /// The board knows a later tenant of this name, whose account is lost.
  case outlived(String)
}

extension TokenEngine {
  /// Returns the account's policy, joined with the board's.
  func policy(of account: Account) -> PolicyRecord? {
    guard let shared = rightsBoard.entry(of: account.record.id),
      shared.version.era == account.record.created.nanoseconds
    else { return account.policy }
    let known: RightsEntry =
      account.policy?.entry(of: account.record).joined(with: shared) ?? shared
    if let policy = known.policy {
      return PolicyRecord(policy: policy, registered: Instant(nanoseconds: known.version.stamp))
    }
    // A failover or a restore has undone the tenant's deletion, so its policy has to outrank the removal.
    let stamp: Int64 = rightsBoard.nextVersion(of: known.key, at: .zero).stamp
    return account.policy.map {
      PolicyRecord(policy: $0.policy, registered: Instant(nanoseconds: stamp))
    }
  }

  /// Compares all accounts here with the board.
  public var policyRepairs: [TenantID: PolicyRepair] {
    accounts.byID.compactMapValues { repair(of: $0) }
  }

  private func repair(of account: Account) -> PolicyRepair? {
    let tenant: TenantRecord = account.record
    let known: RightsEntry? = rightsBoard.entry(of: tenant.id)
    let isDeleted: Bool = tenant.state == .deleted
    if let own = account.policy?.entry(of: tenant), known.map(own.supersedes) ?? true {
      return .publish(own)
    }
    if let removal = rightsBoard.removal(
      of: tenant.id, created: tenant.created, isDeleted: isDeleted)
    {
      return .publish(removal)
    }
    if isDeleted { return nil }
    if isOutlived(tenant) { return .outlived(tenant.org) }
    return policy(of: account) == account.policy ? nil : .restore(tenant.org)
  }

  private func isOutlived(_ tenant: TenantRecord) -> Bool {
    rightsBoard.entry(of: tenant.id)?.version.era ?? .min > tenant.created.nanoseconds
  }

  // MARK: requests

  func policyOwner(_ tenant: String, _ caller: Caller) throws(Fault) -> Account {
    let account: Account = try subject(tenant.isEmpty ? nil : tenant, caller)
    guard account.record.isTenant else { throw Fault(.notFound, "no tenant of that name") }
    return account
  }

  func getPolicy(_ query: TrustPolicyQuery, _ caller: Caller) throws(Fault) -> Decision {
    .trust(.policy(TrustStoredPolicy(policy(of: try policyOwner(query.tenant, caller))?.policy)))
  }

  func putPolicy(_ upload: TrustPolicyUpload, _ caller: Caller, at now: Now) throws(Fault)
    -> Decision
  {
    let account: Account = try policyOwner(upload.tenant, caller)
    let org: String = account.record.org
    guard !isOutlived(account.record) else {
      throw Fault(
        .conflict, "tenant \(org) is from before its deletion: delete and create it again")
    }
    let stored: PolicyRecord? = policy(of: account)
    if let stored,
      [stored.policy.encoded, stored.policy.branches[0].encoded].contains(upload.policy)
    {
      return store(stored, in: account, by: .restorer, at: now)
    }
    let offered: TenantPolicy = try upload.decodedPolicy()
    guard offered.tenant == org else {
      throw Fault(.forbidden, "the policy is for tenant \(offered.tenant), not for \(org)")
    }
    let stamp: Int64 = rightsBoard.nextVersion(of: .policy(org), at: now.wall).stamp
    var record = PolicyRecord(policy: offered, registered: Instant(nanoseconds: stamp))
    if let stored, stored.policy.rootFingerprint == offered.rootFingerprint {
      record = PolicyRecord(
        policy: stored.policy.joined(with: offered), registered: stored.registered)
      guard record != stored else {
        throw Fault(
          .conflict,
          "policy \(offered.serial) is not newer than the stored policy \(stored.policy.serial)")
      }
      if offered.ancestors.isEmpty { try record.policy.requireNewerParts(of: stored.policy) }
    } else {
      try caller.requireRootRegistrar()
      if let stored {
        guard upload.replaceRoot else {
          throw Fault(
            .conflict,
            "tenant \(org) has the root \(stored.policy.rootFingerprint): sign with it, or use --replace-root"
          )
        }
        record.registered = max(record.registered, stored.registered + .milliseconds(1))
      }
    }
    if let follows = upload.follows, follows != stored.map({ sha256($0.policy.encoded) }) ?? [] {
      throw Fault(.conflict, "the policy of \(org) has changed meanwhile: repeat the command")
    }
    try requireStorable(record, of: account.record, at: now)
    // An agent offers a policy only when the relay has lost it.
    let isOffer: Bool = upload.follows == nil && (caller.viaToken || caller.binding != nil)
    return store(
      record, in: account, by: isOffer ? .restorer : caller,
      noting: isOffer ? [.text("offered_by", AuditActor.name(of: caller.actor))] : [], at: now)
  }

  func restorePolicy(of tenant: String, at now: Now) throws(Fault) -> Decision {
    let account: Account = try account(named: tenant)
    guard let newest = policy(of: account) else { return .trust(.policy(TrustStoredPolicy(nil))) }
    return store(newest, in: account, by: .restorer, at: now)
  }

  private func requireStorable(_ record: PolicyRecord, of tenant: TenantRecord, at now: Now)
    throws(Fault)
  {
    try record.policy.requireNoEarlyRevocation(at: now)
    guard rightsBoard.hasSpace(for: record.entry(of: tenant)) else {
      throw Fault(
        .badRequest,
        "the policies of all tenants have \(RightsLimits.policyBytes >> 20) MiB, so no policy above "
          + "\(RightsLimits.assuredPolicyBytes >> 10) KiB can grow: use patterns such as job-*")
    }
  }

  /// Writes the policy and the revocation of its revoked agents' keys together.
  ///
  /// These are the keys that are bound or tied to the agent's name, and were created before `issued_before`. A plain key is
  /// never revoked. The write is also made below `disk.min_free`.
  private func store(
    _ record: PolicyRecord, in account: Account, by caller: Caller, noting notes: [AuditValue] = [],
    at now: Now
  ) -> Decision {
    let tenant: TenantRecord = account.record
    let policy: TenantPolicy = record.policy
    var answer = TrustStoredPolicy(policy)
    if record == account.policy { return .trust(.policy(answer)) }
    let values: [AuditValue] = policy.auditValues(since: account.policy?.policy)
    var change = Change(mutations: [.putPolicy(tenant.id, created: tenant.created, record)])
    change.effects = [
      .publish([record.entry(of: tenant)]),
      caller.audit("policy.apply", tenant.org, values + notes),
    ]
    for key in account.keys.values.oldestFirst(where: { $0.isApiKey && $0.isActive(now.wall) }) {
      let agent: String? = policy.revokedHolder(
        of: key, named: names(of: key, in: account, root: policy.rootFingerprint),
        usedWith: account.certificates[key.id, default: []].map(\.party))
      guard let agent else { continue }
      let id: String = RecordAddress(tenant: tenant.id, record: key.id).description
      let invites: [RecordID] = account.invites(madeBy: key.id)
      change.revoke(key, of: tenant.id, at: now)
      change.mutations += invites.map { .dropInvite(tenant.id, $0) }
      change.effects.append(
        caller.audit(
          "key.revoke", id, [.text("agent", agent), .text("policy", "\(policy.serial)")]))
      if !invites.isEmpty {
        change.effects.append(caller.audit("invite.revoke", "\(invites.count) of key \(id)"))
      }
      answer.revokedKeys.append(id)
    }
    change.reply = .trust(.policy(answer))
    return .change(change)
  }
}

extension Caller {
  /// Reapplies what a restore has lost.
  static var restorer: Caller { Caller(scopes: .all, actor: "restore") }

  /// A root can give any right of its tenant, so registering one requires the right to make any key.
  fileprivate func requireRootRegistrar() throws(Fault) {
    guard scopes.contains(.keys), !viaToken, binding == nil, hasSkill("*") else {
      throw Fault(
        .forbidden,
        "a tenant's root is registered by an operator, or with an API key that has the scope keys "
          + "and is limited to no agent and no skills")
    }
  }
}

extension TrustPolicyUpload {
  /// Returns the request as an operator makes it, who names the tenant only inside the policy.
  public func namingTenant() throws(Fault) -> TrustPolicyUpload {
    var named: TrustPolicyUpload = self
    named.tenant = try decodedPolicy().tenant
    return named
  }

  fileprivate func decodedPolicy() throws(Fault) -> TenantPolicy {
    let decoded: TenantPolicy
    do { decoded = try TenantPolicy(decoding: policy) } catch {
      throw Fault(.badRequest, error.description)
    }
    guard decoded.isComplete else { throw Fault(.badRequest, "the policy lacks its rules") }
    return decoded
  }
}
