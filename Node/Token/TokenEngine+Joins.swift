public import Base
internal import Digest

// The join handshake: a joiner spends an invite and leaves its key package; the owner fetches it, adds it and
// leaves a welcome; the joiner fetches that. Both poll, or have their calls parked (`TokenEngine+Parking`).

extension TokenEngine {
  /// MLSMessage, version mls10, wire format mls_key_package (RFC 9420 section 6).
  private static let keyPackageHead: [UInt8] = [0, 1, 0, 5]

  func join(
    _ channel: String, _ token: String, _ keyPackage: [UInt8], _ identity: String,
    _ caller: Caller, entropy: [UInt8], at now: Now
  ) throws(Fault) -> Decision {
    try caller.require(.channels)
    guard let joiner = caller.principal else {
      throw Fault(.badRequest, "an operator joins nothing")
    }
    let (name, id) = try channelID(channel)
    guard keyPackage.count <= Limits.keyPackageBytes else {
      throw Fault(.tooLarge, "a key package has at most \(Limits.keyPackageBytes) bytes")
    }
    guard keyPackage.starts(with: Self.keyPackageHead) else {
      throw Fault(.badRequest, "key_package is not an MLS key package message")
    }
    guard identity.utf8.count <= Limits.identityBytes else {
      throw Fault(.badRequest, "identity has at most \(Limits.identityBytes) bytes")
    }
    // A token's faults are told only to those who hold it.
    guard let credential = Credential(invite: token),
      let account = accounts[credential.address.tenant], account.record.state == .active,
      var invite = account.invites[credential.address.record], credential.matches(invite.digest),
      invite.channel == id, account.record.org == name.org,
      (invite.federation == nil) == (Credential(.invite, token) != nil),
      // An older node revokes a key without its invites.
      invite.maker.flatMap({ account.keys[$0] })?.revoked == nil
    else { throw Fault(.notFound, "no such invite for this channel") }
    if let tenant = invite.federation, !tenant.isEmpty, tenant != joiner.org {
      throw Fault(.notFound, "the invite is for agents of another tenant")
    }
    if caller.isRevoked(by: name.org, in: rights) {
      throw Fault(.forbidden, "the policy of \(name.org) revokes this agent")
    }
    if invite.expires <= now.wall { throw Fault(.notFound, "the invite has expired") }
    if invite.uses >= invite.maxUses { throw Fault(.notFound, "the invite is used up") }
    try requireQuota(caller, at: now)
    guard (account.waiting[id]?.count ?? 0) < Limits.pendingPerChannel else {
      throw Fault(.conflict, "too many joins of this channel are waiting")
    }
    let record = JoinRecord(
      id: RecordID(entropy, at: 0), channel: id, joiner: joiner.tenant, status: .pending,
      created: now.wall, identity: identity, keyPackage: keyPackage, welcome: [],
      details: JoinDetails(org: joiner.org, invite: invite.id))
    try account.channels[id]?.grants[joiner.tenant]?.agents.requireSpace(for: identity)
    guard account.joinBytes + record.bytes <= Limits.joinBytesPerTenant else {
      throw Fault(.conflict, "too many joins of this tenant's channels are waiting")
    }
    if account.joins[record.id] != nil { throw Fault(.unavailable, "an id was drawn twice") }
    invite.uses += 1
    let owner = account.record.id
    var change = Change(mutations: [.putInvite(owner, invite), .putJoin(owner, record)])
    if joiner.tenant != owner, account.channels[id]?.grants[joiner.tenant] == nil {
      change.mutations.append(
        .putGrant(
          owner,
          GrantRecord(
            channel: id, tenant: joiner.tenant, org: joiner.org, created: now.wall, joined: true,
            agents: GrantAgents(isTenantWide: false))))
      change.effects.append(.granted(id, joiner.tenant, org: joiner.org))
      change.effects.append(caller.audit("channel.grant", "\(name) to \(joiner.org)"))
    }
    change.reply = .joinRequested(
      id: JoinText.write(RecordAddress(tenant: owner, record: record.id)))
    return .change(change)
  }

  func lapsed(_ join: JoinRecord, at now: Now) -> Bool {
    join.lastPoll + .seconds(Int64(Limits.pendingExpirySeconds)) <= now.monotonic
  }

  /// What an owner's call finds of a channel's join requests.
  struct Leases {
    var channel: ChannelID
    var leased: [PendingView] = []
    /// Requests that are left for a further call.
    var available = 0
    /// The earliest end of a lease from before, monotonic.
    var nextExpiry: Instant?
  }

  /// Up to `limit` waiting requests, the least served and then the oldest: an owner that fails on one comes to the
  /// others, and one that serves a whole list is never stopped by its first entry. What was served stays
  /// hidden for the lease, so that two owners do not add the same member.
  mutating func lease(
    _ channel: String, limit: Int, _ caller: Caller, at now: Now
  ) throws(Fault) -> Leases {
    try caller.require(.channels)
    let (name, id) = try channelID(channel)
    var found = Leases(channel: id)
    if let own = caller.principal, own.org != name.org { _ = try visible(channel, caller) }
    let owner = TenantID(org: name.org)
    // Agents poll for all that they have joined, also where they admit nobody.
    guard accounts[owner].map({ mayAdmit(caller, to: id, of: $0) }) == true else { return found }
    var open: [JoinRecord] = []
    for request in accounts[owner]?.waiting[id] ?? [] {
      guard let join = accounts[owner]?.joins[request], !lapsed(join, at: now) else { continue }
      if join.leasedUntil <= now.monotonic {
        open.append(join)
      } else {
        found.nextExpiry = min(found.nextExpiry ?? join.leasedUntil, join.leasedUntil)
      }
    }
    var bytes = 0
    // The sort is stable, and `waiting` has the oldest first.
    for join in open.sorted(by: { $0.served < $1.served }).prefix(
      max(0, min(limit, JoinLimits.batch)))
    {
      bytes += join.bytes
      if bytes > JoinLimits.batchBytes { break }
      accounts[owner]!.joins[join.id]!.served += 1
      accounts[owner]!.joins[join.id]!.leasedUntil =
        now.monotonic + .seconds(Int64(Limits.pendingLeaseSeconds))
      found.leased.append(view(join, of: name))
    }
    found.available = open.count - found.leased.count
    return found
  }

  private func view(_ join: JoinRecord, of channel: ChannelName) -> PendingView {
    let owner = TenantID(org: channel.org)
    var org: String? = join.details.org
    if join.details.org.isEmpty {
      let grant = accounts[owner]?.channels[join.channel]?.grants[join.joiner]
      org = join.joiner == owner ? channel.org : grant?.org
    }
    return PendingView(
      id: JoinText.write(RecordAddress(tenant: owner, record: join.id)),
      keyPackage: join.keyPackage, identity: join.identity, created: join.created, org: org,
      invite: join.details.invite.map { "\(RecordAddress(tenant: owner, record: $0))" })
  }

  mutating func awaitPending(
    _ channel: String, limit: Int, _ caller: Caller, at now: Now
  ) throws(Fault) -> Decision {
    let found = try lease(channel, limit: limit, caller, at: now)
    let reply = TokenReply.pendingBatch(found.leased, available: found.available)
    if !found.leased.isEmpty || found.available > 0 { return .answer(reply) }
    return .wait(
      ParkedCalls.Wait(
        event: .request(found.channel), principal: caller.principal, recheckAt: found.nextExpiry))
  }

  mutating func awaitWelcome(_ id: String, _ caller: Caller, at now: Now) throws(Fault) -> Decision
  {
    let reply = try getWelcome(id, caller, at: now)
    guard case .welcome(_, .pending, _) = reply, let address = JoinText.read(id) else {
      return .answer(reply)
    }
    return .wait(
      ParkedCalls.Wait(event: .welcome(address.tenant, address.record), principal: caller.principal)
    )
  }

  /// Even an expired request takes its welcome: the owner's commit cannot be undone.
  func putWelcome(
    _ id: String, _ welcome: [UInt8], _ caller: Caller, at now: Now
  ) throws(Fault) -> Decision {
    let (account, join) = try answerable(id, caller)
    try check(welcome)
    if join.details.refusal != nil { throw Fault(.conflict, "the request was refused already") }
    if join.status == .completed, join.welcome != welcome {
      throw Fault.otherWelcome
    }
    return try complete([join], with: welcome, in: account, reply: .welcomeStored(id: id))
  }

  /// A request that the caller may answer.
  private func answerable(_ id: String, _ caller: Caller) throws(Fault) -> (Account, JoinRecord) {
    try caller.require(.channels)
    guard let address = JoinText.read(id), let account = accounts[address.tenant],
      let join = account.joins[address.record], mayAdmit(caller, to: join.channel, of: account)
    else { throw Fault(.notFound, "no such join request") }
    return (account, join)
  }

  func refuseJoin(
    _ id: String, _ reason: String, _ caller: Caller, at now: Now
  ) throws(Fault) -> Decision {
    let (account, join) = try answerable(id, caller)
    guard (1...JoinLimits.refusalBytes).contains(reason.utf8.count), isPlain(reason) else {
      throw Fault(
        .badRequest,
        "refusal is 1 to \(JoinLimits.refusalBytes) bytes of text without control characters")
    }
    if join.status == .completed { throw Fault.otherWelcome }
    if join.details.refusal != nil { return .answer(.joinRefused(id: id)) }
    var refused = join
    refused.status = .expired
    refused.keyPackage = []
    refused.details.refusal = reason
    var change = releaseGrant(of: join, owner: account.record.id, by: caller.actor, at: now)
    change.mutations.append(.putJoin(account.record.id, refused))
    change.reply = .joinRefused(id: id)
    return .change(change)
  }

  /// One write for all. A request that is unknown, refused or has another Welcome is left out of the reply and fails no other.
  /// `owner`: the tenant of the requests; nil: the caller's.
  func putWelcomes(
    _ ids: [String], _ welcome: [UInt8], of owner: TenantID?, _ caller: Caller
  ) throws(Fault) -> Decision {
    try caller.require(.channels)
    let found = owner == nil ? try subject(nil, caller) : owner.flatMap { accounts[$0] }
    guard (1...JoinLimits.batch).contains(ids.count) else {
      throw Fault(.badRequest, "request_ids has 1 to \(JoinLimits.batch) items")
    }
    try check(welcome)
    guard ids.count * welcome.count <= JoinLimits.welcomeBatchBytes else {
      throw Fault(
        .tooLarge,
        "one call stores at most \(JoinLimits.welcomeBatchBytes) bytes of welcomes: name fewer requests"
      )
    }
    guard let account = found else { return .answer(.welcomesStored(ids: [])) }
    var joins: [JoinRecord] = []
    var served: [String] = []
    for id in ids where !served.contains(id) {
      guard let address = JoinText.read(id), address.tenant == account.record.id,
        let join = account.joins[address.record], mayAdmit(caller, to: join.channel, of: account),
        join.details.refusal == nil, join.status != .completed || join.welcome == welcome
      else { continue }
      joins.append(join)
      served.append(id)
    }
    return try complete(joins, with: welcome, in: account, reply: .welcomesStored(ids: served))
  }

  private func check(_ welcome: [UInt8]) throws(Fault) {
    guard !welcome.isEmpty else { throw Fault(.badRequest, "welcome is empty") }
    guard welcome.count <= Limits.welcomeBytes else {
      throw Fault(.tooLarge, "a welcome has at most \(Limits.welcomeBytes) bytes")
    }
  }

  private func complete(
    _ joins: [JoinRecord], with welcome: [UInt8], in account: Account, reply: TokenReply
  ) throws(Fault) -> Decision {
    var change = Change(mutations: [], reply: reply)
    for var join in joins where join.status != .completed {
      join.status = .completed
      join.keyPackage = []
      join.welcome = welcome
      change.mutations.append(.putJoin(account.record.id, join))
    }
    if change.mutations.isEmpty { return .answer(reply) }
    guard
      account.joinBytes + change.mutations.count * welcome.count <= 2 * Limits.joinBytesPerTenant
    else {
      throw Fault(.conflict, "too many welcomes of this tenant are waiting")
    }
    change.mutations += account.admitting(joins.filter { $0.status != .completed })
    return .change(change)
  }

  mutating func getWelcome(
    _ id: String, _ caller: Caller, at now: Now
  ) throws(Fault) -> TokenReply {
    try caller.require(.channels)
    guard let address = JoinText.read(id),
      let join = accounts[address.tenant]?.joins[address.record],
      caller.isAdmin || caller.principal?.tenant == join.joiner,
      caller.binding?.isAgent(join.identity) ?? true,
      accounts[address.tenant].map({ caller.may(.read, join.channel, of: $0) }) == true
    else { throw Fault(.notFound, "no such join request") }
    switch join.status {
    case .pending:
      if lapsed(join, at: now) { return .welcome(id: id, .expired, []) }
      accounts[address.tenant]!.joins[join.id]!.lastPoll = now.monotonic
    case .completed:
      if !join.fetched {
        accounts[address.tenant]!.joins[join.id]!.fetched = true
        accounts[address.tenant]!.joins[join.id]!.retainedUntil =
          now.monotonic + .seconds(Int64(Limits.joinRetentionSeconds))
      }
    case .expired:
      if let reason = join.details.refusal {
        throw Fault(.forbidden, "the join request was refused: \(reason)")
      }
    }
    return .welcome(id: id, join.status, join.welcome)
  }

  /// Decides about invites, joins and key packages whose time may have come.
  mutating func sweep(_ tenant: TenantID, _ entries: [DueQueue.Entry], at now: Now) -> Sweep {
    var sweep = Sweep()
    for entry in entries {
      if entry.kind == .agent {
        sweepAgent(entry, into: &sweep, at: now)
        continue
      }
      var again = entry
      again.at = now.monotonic + .seconds(5)
      let outcome =
        entry.kind == .invite
        ? sweepInvite(tenant, entry.record, at: now) : sweepJoin(tenant, entry.record, at: now)
      guard let outcome else { continue }
      if let mutation = outcome.mutation {
        sweep.mutations.append(mutation)
        sweep.retries.append(again)
        if case .putJoin(_, let expired) = mutation {
          let released = releaseGrant(of: expired, owner: tenant, by: "node", at: now)
          sweep.mutations += released.mutations
          sweep.effects += released.effects
        }
      }
      guard let next = outcome.next else { continue }
      again.at = next
      if outcome.mutation == nil { accounts.due.push(again) } else { sweep.next.append(again) }
    }
    return sweep
  }

  private func sweepInvite(
    _ tenant: TenantID, _ id: RecordID, at now: Now
  ) -> (mutation: Mutation?, next: Instant?)? {
    guard let invite = accounts[tenant]?.invites[id] else { return nil }
    // An expired invite is kept a while, so that its holder hears that it has expired.
    let end = invite.expires + .seconds(Int64(Limits.joinRetentionSeconds))
    if end <= now.wall { return (.dropInvite(tenant, id), nil) }
    return (nil, now.monotonic + max(end - now.wall, .seconds(1)))
  }

  private func sweepJoin(
    _ tenant: TenantID, _ id: RecordID, at now: Now
  ) -> (mutation: Mutation?, next: Instant?)? {
    guard let join = accounts[tenant]?.joins[id] else { return nil }
    switch join.status {
    case .pending:
      guard lapsed(join, at: now) else {
        return (nil, join.lastPoll + .seconds(Int64(Limits.pendingExpirySeconds)))
      }
      var expired = join
      expired.status = .expired
      expired.keyPackage = []
      return (
        .putJoin(tenant, expired), now.monotonic + .seconds(Int64(Limits.joinRetentionSeconds))
      )
    case .completed, .expired:
      return join.retainedUntil <= now.monotonic
        ? (.dropJoin(tenant, id), nil) : (nil, join.retainedUntil)
    }
  }
}

extension Fault {
  /// The refusal of a second Welcome for one request. Other nodes and the agent library know it by its text.
  public static let otherWelcome = Fault(
    .conflict, ReleasedTexts.otherWelcome, reason: .otherWelcome)
}
