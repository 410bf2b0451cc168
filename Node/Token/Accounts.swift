internal import Base
internal import Digest

/// A registered channel as its tenant sees it.
struct ChannelState {
  var record: ChannelRecord
  var grants: [TenantID: GrantRecord] = [:]
  /// `CreatorRecord.name`; nil: there is no record.
  var creator: String?
}

/// One tenant and everything that is its own.
struct Account {
  struct Day {
    /// Sums of the rows of other writers, or of what the host reports.
    var others = UsageCount()
    /// Tokens issued in this run.
    var tokens: UInt64 = 0
    var sum: UsageCount {
      UsageCount(messages: others.messages, bytes: others.bytes, tokens: others.tokens &+ tokens)
    }
  }

  var record: TenantRecord
  var keys: [RecordID: KeyRecord] = [:]
  /// By API key or issuer's rule.
  var certificates: [RecordID: [SeenCertificate]] = [:]
  var issuers = Issuers()
  var renewals = Renewals()
  var channels: [ChannelID: ChannelState] = [:]
  var names = SortedNames()
  var invites: [RecordID: InviteRecord] = [:]
  var joins: [RecordID: JoinRecord] = [:]
  /// Pending joins by channel, oldest first.
  var waiting: [ChannelID: [RecordID]] = [:]
  /// Bytes that `joins` keep in memory.
  var joinBytes = 0
  var usage: [UInt32: Day] = [:]
  /// Tokens that are still good, by the kid of the signing key that made them.
  var live: [String: LiveTokens] = [:]
  var agents = AgentDirectory()
  var limits = TenantLimits.unlimited
  /// 0: the node's default applies.
  var skillLimit: UInt64 = 0
  var policy: PolicyRecord?
  var calls = CallBudget()
  var erasing = ErasureProgress()

  func used(_ day: UInt32) -> UsageCount { usage[day]?.sum ?? UsageCount() }

  func invites(madeBy key: RecordID) -> [RecordID] {
    invites.values.filter { $0.maker == key }.map(\.id).sorted()
  }

  /// Over its messages or bytes of the day.
  func isOverQuota(_ day: UInt32) -> Bool {
    let used = used(day)
    let quota = record.quota
    return (quota.messagesPerDay > 0 && used.messages >= quota.messagesPerDay)
      || (quota.bytesPerDay > 0 && used.bytes >= quota.bytesPerDay)
  }
}

/// All accounts: changed by mutations only, so that memory is what the rows say. (Leases, polls and rate
/// buckets are memory of their own.)
struct Accounts {
  private(set) var byID: [TenantID: Account] = [:]
  private(set) var orgs = SortedNames()
  /// The accounts of this cluster's card and of its peers are not in `orgs`.
  var peers = Peers()
  /// Grants by who has them: channel -> tenant that owns it.
  private(set) var granted: [TenantID: [ChannelID: TenantID]] = [:]
  /// Deleted tenants whose erasure is pending.
  private(set) var erasing: Set<TenantID> = []
  /// Counts the changes of any tenant's limits.
  private(set) var limitsRevision: UInt64 = 0
  /// The keys that have yet to expire, by the wall clock.
  var keyExpiries = DueHeap<RecordAddress>()
  /// The latest wall clock by which a key was found to have expired.
  private var keysJudgedAt = Instant.zero
  /// Due times of invites, joins and agents' key packages. One entry per record, pushed when it is first seen.
  var due = DueQueue()

  /// Reads and changes memory-only fields in place.
  subscript(_ tenant: TenantID) -> Account? {
    get { byID[tenant] }
    _modify { yield &byID[tenant] }
  }

  /// Loads rows in any order. Returns how many were refused.
  mutating func load(_ rows: [Row], writer: UInt64, at now: Now) -> Int {
    var damaged = 0
    var later: [Mutation] = []
    // Grants and creators belong to a channel, key packages to an agent, certificates to a key: they come after their owners.
    var last: [Mutation] = []
    var details: [Mutation] = []
    var usage: [UsageTotal] = []
    var loaded: Set<TenantID> = []
    for row in rows where !CallUsageRow.isKey(row.key) {
      if row.key.first == UsageRow.kind {
        if let total = UsageTotal(row) { usage.append(total) } else { damaged += 1 }
        continue
      }
      guard let mutation = Mutation(row) else {
        damaged += 1
        continue
      }
      switch mutation {
      case .putTenant(let record):
        loaded.insert(record.id)
        apply(mutation, at: now, loading: true)
      case .putGrant, .putCreator, .putKeyPackage, .putCertificate: last.append(mutation)
      case .grantAgents, .joinDetails, .inviteMaker, .keySkills, .certificateUrl:
        details.append(mutation)
      default: later.append(mutation)
      }
    }
    for mutation in later { apply(mutation, at: now, loading: true) }
    for mutation in last + details { apply(mutation, at: now, loading: true) }
    orgs.sortLoaded()
    let first = UsageRow.day(now.wall) &- UInt32(Limits.usageDays)
    for total in usage where total.day >= first { add(total, writer: writer) }
    for id in loaded { sortLoaded(id) }
    return damaged
  }

  private mutating func add(_ total: UsageTotal, writer: UInt64) {
    guard byID[total.tenant] != nil else { return }
    var day = byID[total.tenant]!.usage[total.day] ?? Account.Day()
    day.others.messages &+= total.count.messages
    day.others.bytes &+= total.count.bytes
    if total.writer == writer {
      day.tokens &+= total.count.tokens
    } else {
      day.others.tokens &+= total.count.tokens
    }
    byID[total.tenant]!.usage[total.day] = day
  }

  private mutating func sortLoaded(_ id: TenantID) {
    byID[id]!.names.sortLoaded()
    byID[id]!.agents.sortLoaded()
    for channel in Array(byID[id]!.waiting.keys) {
      let joins = byID[id]!.joins
      byID[id]!.waiting[channel]!.sort { a, b in
        let x = joins[a]!.created
        let y = joins[b]!.created
        return x == y ? a < b : x < y
      }
    }
  }

  /// Rows of tenants that are gone say nothing.
  mutating func apply(_ mutation: Mutation, at now: Now, loading: Bool = false) {
    switch mutation {
    case .putTenant(let record): putTenant(record, loading: loading)
    case .putLimits(let tenant, let created, let limits):
      guard exists(tenant, since: created) else { return }
      byID[tenant]!.limits = limits
      // The debt of the buckets is in units of the old rate.
      byID[tenant]!.calls = CallBudget()
      limitsRevision += 1
    case .putSkillLimit(let tenant, let created, let most):
      guard exists(tenant, since: created) else { return }
      byID[tenant]!.skillLimit = most
      limitsRevision += 1
    case .putPolicy(let tenant, let created, let record):
      if exists(tenant, since: created) { byID[tenant]!.policy = record }
    case .putKey(let tenant, let record): putKey(tenant, record, at: now)
    case .keySkills(let tenant, let id, let skills): byID[tenant]?.keys[id]?.skills = skills
    case .putCertificate(let tenant, let key, let seen): byID[tenant]?.put(seen, of: key)
    case .certificateUrl(let tenant, let key, let id, let url):
      byID[tenant]?.load(url: url, ofCertificate: id, of: key)
    case .dropCertificate(let tenant, let key, let id):
      byID[tenant]?.certificates[key]?.removeAll { $0.id == id }
    case .dropKey(let tenant, let id):
      byID[tenant]?.certificates[id] = nil
      if let key = byID[tenant]?.keys.removeValue(forKey: id) { unlist(key, of: tenant) }
    case .putChannel(let tenant, let record):
      if byID[tenant] == nil { return }
      if byID[tenant]!.channels[record.id] != nil {
        byID[tenant]!.channels[record.id]!.record = record
      } else {
        byID[tenant]!.channels[record.id] = ChannelState(record: record)
        if loading {
          byID[tenant]!.names.append(record.name)
        } else {
          byID[tenant]!.names.insert(record.name)
        }
      }
    case .dropChannel(let tenant, let id):
      if let gone = byID[tenant]?.channels.removeValue(forKey: id) {
        byID[tenant]!.names.remove(gone.record.name)
      }
    case .putCreator(let tenant, let record):
      guard byID[tenant]?.channels[record.channel]?.record.created == record.registered else {
        return
      }
      byID[tenant]!.channels[record.channel]!.creator = record.name
    case .putGrant(let owner, let record):
      guard byID[owner]?.channels[record.channel] != nil else { return }
      byID[owner]!.channels[record.channel]!.grants[record.tenant] = record
      granted[record.tenant, default: [:]][record.channel] = owner
    case .grantAgents(let owner, let channel, let tenant, let created, let agents):
      guard byID[owner]?.channels[channel]?.grants[tenant]?.created == created else { return }
      byID[owner]!.channels[channel]!.grants[tenant]!.agents = agents
    case .dropGrant(let owner, let channel, let tenant):
      byID[owner]?.channels[channel]?.grants[tenant] = nil
      granted[tenant]?[channel] = nil
      if granted[tenant]?.isEmpty == true { granted[tenant] = nil }
    case .putInvite(let tenant, let record):
      if byID[tenant] == nil { return }
      if byID[tenant]!.invites.updateValue(record, forKey: record.id) == nil {
        pushDue(record.expires, .invite, tenant, record.id, at: now)
      }
    case .inviteMaker(let tenant, let invite, let key): byID[tenant]?.invites[invite]?.maker = key
    case .dropInvite(let tenant, let id): byID[tenant]?.invites[id] = nil
    case .putJoin(let tenant, let record): putJoin(tenant, record, at: now)
    case .joinDetails(let tenant, let id, let details): byID[tenant]?.joins[id]?.details = details
    case .dropJoin(let tenant, let id): dropJoin(tenant, id)
    case .clear(let tenant): clear(tenant)
    case .clearUsage(let tenant): byID[tenant]?.usage = [:]
    case .putTokens(let tenant, let day, _, let tokens): putTokens(tenant, day, tokens)
    case .putLive(let tenant, let kid, let live):
      byID[tenant]?.live[kid] = live.groups.isEmpty ? nil : live
    case .putAgent(let tenant, let record): putAgent(tenant, record, loading: loading)
    case .dropAgent(let tenant, let id): self[tenant]?.agents.drop(id)
    case .putKeyPackage(let tenant, let agent, let package):
      putKeyPackage(tenant, agent, package, at: now)
    case .dropKeyPackage(let tenant, let agent, let id): self[tenant]?.agents.drop(id, of: agent)
    }
  }

  private func exists(_ tenant: TenantID, since created: Instant) -> Bool {
    guard let record = byID[tenant]?.record else { return false }
    return record.created == created && record.state != .deleted
  }

  private mutating func putTenant(_ record: TenantRecord, loading: Bool) {
    if case .pending = record.erasure {
      erasing.insert(record.id)
    } else {
      erasing.remove(record.id)
    }
    peers.put(record)
    if byID[record.id] != nil {
      byID[record.id]!.record = record
      return
    }
    byID[record.id] = Account(record: record)
    guard record.isTenant else { return }
    if loading { orgs.append(record.org) } else { orgs.insert(record.org) }
  }

  private mutating func putKey(_ tenant: TenantID, _ record: KeyRecord, at now: Now) {
    guard byID[tenant] != nil else { return }
    var record = record
    if let old = byID[tenant]!.keys[record.id] {
      record.calls = old.calls
      record.polls = old.polls
      record.lastUsed = old.lastUsed
      // A guest's key is the only one whose role changes.
      if old.guest != nil { unlist(old, of: tenant) }
    } else if let expires = record.expires, record.isActive(now.wall) {
      keyExpiries.set(expires, RecordAddress(tenant: tenant, record: record.id))
    }
    keysJudgedAt = max(keysJudgedAt, now.wall)
    byID[tenant]!.keys[record.id] = record
    guard !record.isApiKey else { return }
    byID[tenant]!.issuers.put(record)
    peers.put(record, of: tenant)
  }

  private mutating func unlist(_ key: KeyRecord, of tenant: TenantID) {
    byID[tenant]!.issuers.drop(key)
    peers[tenant]?.drop(key)
  }

  private mutating func putJoin(_ tenant: TenantID, _ record: JoinRecord, at now: Now) {
    guard byID[tenant] != nil else { return }
    var record = record
    record.retainedUntil = now.monotonic + .seconds(Int64(Limits.joinRetentionSeconds))
    if let old = byID[tenant]!.joins[record.id] {
      record.served = old.served
      record.leasedUntil = old.leasedUntil
      record.lastPoll = old.lastPoll
      byID[tenant]!.joinBytes -= old.bytes
      if old.status == .pending, record.status != .pending { unlist(tenant, old) }
    } else {
      record.lastPoll = now.monotonic
      if record.status == .pending {
        byID[tenant]!.waiting[record.channel, default: []].append(record.id)
      }
      due.push(
        DueQueue.Entry(
          at: now.monotonic + .seconds(Int64(Limits.pendingExpirySeconds)), tenant: tenant,
          record: record.id, kind: .join))
    }
    byID[tenant]!.joinBytes += record.bytes
    byID[tenant]!.joins[record.id] = record
  }

  private mutating func dropJoin(_ tenant: TenantID, _ id: RecordID) {
    guard let old = byID[tenant]?.joins.removeValue(forKey: id) else { return }
    byID[tenant]!.joinBytes -= old.bytes
    if old.status == .pending { unlist(tenant, old) }
  }

  private mutating func unlist(_ tenant: TenantID, _ join: JoinRecord) {
    byID[tenant]!.waiting[join.channel]?.removeAll { $0 == join.id }
    if byID[tenant]!.waiting[join.channel]?.isEmpty == true {
      byID[tenant]!.waiting[join.channel] = nil
    }
  }

  /// The grants that a tenant has, or all tenants of a peer.
  func grants(to account: TenantID) -> [(owner: TenantID, grant: GrantRecord)] {
    let grantees = account.slot == TenantID.federation.slot ? Array(granted.keys) : [account]
    let all = grantees.flatMap { tenant in
      (granted[tenant] ?? [:]).compactMap { channel, owner in
        byID[owner]?.channels[channel]?.grants[tenant].map { (owner: owner, grant: $0) }
      }
    }
    return all.filter { TenantID(org: accountName(of: $0.grant.org)) == account }.sorted {
      ($0.grant.channel.high, $0.grant.channel.low, $0.grant.tenant) < (
        $1.grant.channel.high, $1.grant.channel.low, $1.grant.tenant
      )
    }
  }

  /// Its slot is another node's now.
  mutating func forget(_ tenant: TenantID) {
    guard let gone = byID.removeValue(forKey: tenant) else { return }
    if gone.record.isTenant { orgs.remove(gone.record.org) } else { peers.forget(tenant) }
    erasing.remove(tenant)
    limitsRevision += 1
    for state in gone.channels.values {
      for grantee in state.grants.keys {
        granted[grantee]?[state.record.id] = nil
        if granted[grantee]?.isEmpty == true { granted[grantee] = nil }
      }
    }
  }

  private mutating func clear(_ tenant: TenantID) {
    guard let old = byID[tenant] else { return }
    var fresh = Account(record: old.record)
    fresh.usage = old.usage
    // Only a deletion clears an account, and no row is loaded as this mutation.
    fresh.erasing.isFirstHand = true
    byID[tenant] = fresh
    limitsRevision += 1
  }

  private mutating func putTokens(_ tenant: TenantID, _ day: UInt32, _ tokens: UInt64) {
    guard byID[tenant] != nil else { return }
    byID[tenant]!.usage[day, default: Account.Day()].tokens = tokens
    forgetOldDays(tenant)
  }

  mutating func forgetOldDays(_ tenant: TenantID) {
    while byID[tenant]!.usage.count > Limits.usageDays + 1,
      let oldest = byID[tenant]!.usage.keys.min()
    {
      byID[tenant]!.usage[oldest] = nil
    }
  }

  /// Awaits the expiry of the keys that a step back of the wall clock has made valid again.
  mutating func reviewKeyExpiries(at wall: Instant) {
    let judged = exchange(&keysJudgedAt, with: wall)
    guard wall < judged else { return }
    for (tenant, account) in byID {
      for key in account.keys.values {
        guard let expires = key.expires, wall < expires, expires <= judged else { continue }
        keyExpiries.set(expires, RecordAddress(tenant: tenant, record: key.id))
      }
    }
  }

  /// `wall` on the monotonic clock, as the clocks stand now.
  private mutating func pushDue(
    _ wall: Instant, _ kind: DueQueue.Kind, _ tenant: TenantID, _ record: RecordID, at now: Now
  ) {
    let left = max(wall - now.wall, .seconds(0))
    due.push(DueQueue.Entry(at: now.monotonic + left, tenant: tenant, record: record, kind: kind))
  }
}
