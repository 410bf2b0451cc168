internal import Base
internal import Digest

extension TokenEngine {
  func view(_ account: Account, at now: Now) -> TenantView {
    let tenant = account.record
    return TenantView(
      org: tenant.org, id: tenant.id, state: tenant.state, generation: tenant.generation,
      created: tenant.created, quota: tenant.quota,
      keys: account.keys.values.count { $0.isApiKey && $0.isActive(now.wall) },
      channels: tenant.state == .deleted ? account.erasing.channels : account.channels.count,
      today: account.used(UsageRow.day(now.wall)))
  }

  private func view(_ tenant: TenantRecord, at now: Now) -> TenantView {
    var account = accounts[tenant.id] ?? Account(record: tenant)
    account.record = tenant
    return view(account, at: now)
  }

  func createTenant(
    _ org: String, withKey: Bool, keepsChannels: Bool = false, _ caller: Caller, entropy: [UInt8],
    at now: Now
  ) throws(Fault) -> Decision {
    guard isOrgName(org) else {
      throw Fault(.badRequest, "a tenant's name is 1 to 63 of a-z, 0-9 and -")
    }
    // XXH64 can be inverted, so a name could be made up whose rows would lie in a private slot.
    if SlotSpace.isPrivate(SlotSpace.slot(of: TenantID(org: org).value)) {
      throw Fault(.badRequest, "the hash of this tenant's name is reserved")
    }
    var (change, tenant) = try openAccount(org, keepsChannels: keepsChannels, at: now)
    let id = tenant.id
    change.effects.append(caller.audit("tenant.create", org, from: nil, to: tenant))
    var key: KeyRecord?
    var text: String?
    if withKey {
      let made = makeKey(tenant, label: "first", scopes: .all, expires: nil, entropy, at: now)
      key = made.key
      text = made.text
      change.mutations.append(.putKey(id, made.key))
      change.effects.append(
        caller.audit(
          "key.create", "\(RecordAddress(tenant: id, record: made.key.id))", of: org, from: nil,
          to: made.key))
    }
    // As it will be: its rows are written together.
    var account = Account(record: tenant)
    if let key { account.keys[key.id] = key }
    change.reply = .tenantCreated(
      view(account, at: now), key.map { view(account, $0) }, apiKey: text)
    return .change(change)
  }

  /// The rows of a new account, or of one under the name of a deleted one.
  func openAccount(_ org: String, keepsChannels: Bool, at now: Now) throws(Fault) -> (
    Change, TenantRecord
  ) {
    let id = TenantID(org: org)
    var tenant = TenantRecord(
      id: id, org: org, state: .active, generation: 1, created: now.wall, quota: settings.quota)
    if id == .none { throw Fault(.nameCollision, "this name cannot be a tenant's") }
    if let old = accounts[id]?.record {
      guard old.org == org else {
        throw Fault(.nameCollision, "another tenant has the same id; choose another name")
      }
      guard old.state == .deleted else {
        throw Fault(.conflict, ReleasedTexts.tenantExists, reason: .tenantExists)
      }
      try requireErased(old, keepsChannels: keepsChannels)
      tenant.generation = old.generation &+ 1
      // The time orders the tenants of one name, even if the clock has gone back.
      tenant.created = max(now.wall, Instant(nanoseconds: old.created.nanoseconds + 1))
    }
    var change = Change(mutations: [.putTenant(tenant)])
    if settings.limits != .unlimited {
      change.mutations.append(.putLimits(id, created: tenant.created, settings.limits))
    }
    // A count may have arrived after the erasure.
    if tenant.generation > 1 { change.mutations.append(.clearUsage(id)) }
    return (change, tenant)
  }

  func listTenants(_ after: String, _ limit: Int, at now: Now) -> TokenReply {
    let limit = rows(limit)
    let found = accounts.orgs.list(prefix: "", after: after, limit: limit + 1)
    let page = found.prefix(limit).compactMap { accounts[TenantID(org: $0)] }
    return .tenants(
      page.map { view($0, at: now) }, next: found.count > limit ? page.last!.record.org : "")
  }

  /// Rows of one answer: as asked, within the limit; 0 or less asks for the most.
  func rows(_ asked: Int) -> Int {
    asked <= 0 ? Limits.listRows : min(asked, Limits.listRows)
  }

  func setState(
    _ org: String, _ state: TenantState, _ caller: Caller, at now: Now
  ) throws(Fault) -> Decision {
    var tenant = try account(named: org).record
    if tenant.state == state { return .answer(.tenant(view(tenant, at: now))) }
    tenant.state = state
    var change = Change(mutations: [.putTenant(tenant)], reply: .tenant(view(tenant, at: now)))
    if state == .suspended { change.effects.append(.tenantEnded(tenant.id, isDeleted: false)) }
    change.effects.append(
      caller.audit(
        state == .suspended ? "tenant.suspend" : "tenant.resume", org,
        from: accounts[tenant.id]?.record, to: tenant))
    return .change(change)
  }

  func setQuota(
    _ org: String, _ quota: TokenQuota, _ caller: Caller, at now: Now
  ) throws(Fault) -> Decision {
    var tenant = try account(named: org).record
    tenant.quota = quota
    var change = Change(mutations: [.putTenant(tenant)], reply: .tenant(view(tenant, at: now)))
    change.effects.append(
      caller.audit("tenant.quota", org, from: accounts[tenant.id]?.record, to: tenant))
    return .change(change)
  }

  /// Its row stays and says deleted: whoever takes the name again begins with nothing of the old. The host erases its
  /// channels (`pendingErasures`); until that is done, the tenant can be deleted again.
  func deleteTenant(_ org: String, _ caller: Caller, at now: Now) throws(Fault) -> Decision {
    let id = TenantID(org: org)
    guard let account = accounts[id], account.record.org == org, account.record.erasure != .done,
      id != .federation
    else { throw .noAccount(org) }
    var change = withdrawal(of: id, before: nil, at: now)
    for state in account.channels.values {
      for grantee in state.grants.keys.sorted() {
        change.mutations.append(.dropGrant(id, state.record.id, grantee))
        change.effects.append(.grantRevoked(state.record.id, grantee))
      }
    }
    var tenant = account.record
    tenant.state = .deleted
    let erasure: Erasure =
      caller.actor == Self.restorer ? .retained : .pending(cutoff: now.wall + Erasure.margin)
    // A peer has no channels.
    tenant.setErasure(
      tenant.isTenant ? erasure : .done, deleted: erasure == .retained ? nil : now.wall)
    change.mutations += [.clear(id), .putTenant(tenant)]
    change.effects += [
      .tenantEnded(id, isDeleted: true),
      caller.audit(tenant.isTenant ? "tenant.delete" : "peer.remove", org),
    ]
    var left = Account(record: tenant)
    left.usage = account.usage
    change.reply = .tenant(view(left, at: now))
    return .change(change)
  }

  func usage(
    _ org: String?, from: UInt32?, to: UInt32?, _ caller: Caller, at now: Now
  ) throws(Fault) -> TokenReply {
    try caller.require(.usage)
    let account = try subject(org, caller)
    let today = UsageRow.day(now.wall)
    let last = to ?? max(from ?? today, today)
    let first = from ?? last
    guard first <= last else { throw Fault(.badRequest, "`from` is after `to`") }
    guard last - first < UInt32(Limits.usageDays) else {
      throw Fault(.badRequest, "at most \(Limits.usageDays) days at once")
    }
    return .usage(
      org: account.record.org,
      (first...last).map { UsageView(day: $0, count: account.used($0)) })
  }
}
