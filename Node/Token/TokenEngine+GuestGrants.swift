internal import Base
internal import Digest

// A guest's join request grants its tenant the channel at once, so that the joiner can subscribe before its Welcome comes.
// That grant is provisional until a request of the tenant is answered, and ends with the last request that is not.
// The rows have no field for this: a grant is provisional while it has the creation time of a pending request.
// An answered request names its agent in the grant, which ends when the last named agent is taken back.

extension GrantRecord {
  func view(_ channel: String) -> GrantView {
    GrantView(
      channel: channel, org: org, created: created, joined: joined, agents: agents.list.map(\.name),
      admins: agents.list.filter(\.isAdmin).map(\.name), isTenantWide: agents.isTenantWide)
  }
}

extension Account {
  /// The pending requests of a grant's tenant for its channel, oldest first.
  func pendingJoins(of grant: GrantRecord) -> [JoinRecord] {
    (waiting[grant.channel] ?? []).compactMap { joins[$0] }.filter { $0.joiner == grant.tenant }
  }

  /// The grant, changed if need be so that it outlasts the pending requests.
  func confirming(_ grant: GrantRecord) -> GrantRecord {
    guard grant.joined else { return grant }
    let times = Set(pendingJoins(of: grant).map(\.created))
    var confirmed = grant
    while times.contains(confirmed.created) {
      confirmed.created = confirmed.created + Interval(nanoseconds: 1)
    }
    return confirmed
  }

  /// Confirms the grants of requests that are being answered, and names their agents in them.
  func admitting(_ joins: [JoinRecord]) -> [Mutation] {
    var grants: [GrantRecord] = []
    for join in joins {
      guard let old = channels[join.channel]?.grants[join.joiner] else { continue }
      let index =
        grants.firstIndex { $0.channel == old.channel && $0.tenant == old.tenant } ?? grants.count
      if index == grants.count { grants.append(confirming(old)) }
      if grants[index].agents[join.identity] == nil {
        grants[index].agents.put(GrantAgents.Agent(name: join.identity, isAdmin: false))
      }
    }
    return grants.filter { $0 != channels[$0.channel]?.grants[$0.tenant] }
      .map { .putGrant(record.id, $0) }
  }
}

extension TokenEngine {
  func grantAgent(
    _ text: String, _ org: String, _ agent: GrantAgents.Agent, isKnown: Bool, _ caller: Caller,
    at now: Now
  ) throws(Fault) -> Decision {
    try caller.require(.invites)
    let (name, id) = try channelID(text)
    let account = try owner(name, caller)
    try check(agent: agent.name)
    let owner = account.record.id
    let grantee = TenantID(org: org)
    if grantee == owner { throw Fault(.badRequest, "the channel is its own") }
    guard isTenantName(org) else { throw .noAccount("") }
    if !isKnown { _ = try self.account(named: accountName(of: org)) }
    let old = account.channels[id]?.grants[grantee]
    var grant =
      old.map(account.confirming)
      ?? GrantRecord(
        channel: id, tenant: grantee, org: org, created: now.wall, joined: false,
        agents: GrantAgents(isTenantWide: false))
    try grant.agents.requireSpace(for: agent.name)
    grant.agents.put(agent)
    var change = Change(mutations: [], reply: .grant(grant.view(name.description)))
    if grant == old { return .answer(.grant(grant.view(name.description))) }
    try requireQuota(caller, at: now)
    if let record = try registration(name, id, account, at: now) {
      try caller.require(.channels, to: "register the channel")
      change.mutations.append(.putChannel(owner, record))
    }
    change.mutations.append(.putGrant(owner, grant))
    if old == nil { change.effects.append(.granted(id, grantee, org: org)) }
    let role = agent.isAdmin ? " as an admin" : ""
    change.effects.append(caller.audit("channel.grant", "\(name) to \(org)/\(agent.name)\(role)"))
    return .change(change)
  }

  func revokeAgent(
    _ text: String, _ org: String, _ agent: String, _ caller: Caller, at now: Now
  ) throws(Fault) -> Decision {
    try caller.require(.invites)
    let (name, id) = try channelID(text)
    let account = try owner(name, caller)
    try check(agent: agent)
    guard var grant = account.channels[id]?.grants[TenantID(org: org)], grant.org == org,
      grant.agents[agent] != nil
    else { throw Fault(.notFound, "no such grant for this agent") }
    grant.agents.remove(agent)
    var change = Change(mutations: [.putGrant(account.record.id, grant)])
    if grant.agents.list.isEmpty, !grant.agents.isTenantWide {
      change = release(grant, in: account, by: caller.actor, at: now)
    }
    change.logRemoval(of: [.agent(agent, of: grant)], in: account, at: now)
    change.reply = .grant(grant.view(name.description))
    change.effects.insert(caller.audit("channel.revoke", "\(name) from \(org)/\(agent)"), at: 0)
    return .change(change)
  }

  private func check(agent name: String) throws(Fault) {
    guard (1...Limits.identityBytes).contains(name.utf8.count) else {
      throw Fault(.badRequest, "an agent's name has 1 to \(Limits.identityBytes) bytes")
    }
  }

  /// Revokes the provisional grant of a request that expires or is refused, or passes it to a request that still waits.
  func releaseGrant(of join: JoinRecord, owner: TenantID, by actor: String, at now: Now) -> Change {
    guard let account = accounts[owner],
      let grant = account.channels[join.channel]?.grants[join.joiner], grant.joined,
      grant.created == join.created, grant.agents.list.isEmpty
    else { return Change(mutations: []) }
    // An older node stores a Welcome without confirming the grant.
    let isAnswered = account.joins.values.contains {
      $0.status == .completed && $0.channel == join.channel && $0.joiner == join.joiner
        && $0.created >= grant.created
    }
    if isAnswered, grant.agents.isTenantWide { return Change(mutations: []) }
    return release(grant, in: account, without: join.id, by: actor, at: now)
  }

  /// Revokes a grant that names nobody, or leaves it as the provisional one of a request that still waits.
  private func release(
    _ grant: GrantRecord, in account: Account, without ended: RecordID? = nil, by actor: String,
    at now: Now
  ) -> Change {
    let owner = account.record.id
    let pending = account.pendingJoins(of: grant)
    if let next = pending.first(where: { $0.id != ended && !lapsed($0, at: now) }) {
      var passed = grant
      passed.created = next.created
      passed.joined = true
      return Change(mutations: [.putGrant(owner, passed)])
    }
    let name = account.channels[grant.channel]?.record.name ?? ""
    return Change(
      mutations: [.dropGrant(owner, grant.channel, grant.tenant)],
      effects: [
        .grantRevoked(grant.channel, grant.tenant),
        .audit(action: "channel.revoke", actor: actor, subject: "\(name) from \(grant.org)"),
      ])
  }

  /// Whether the caller may lease and answer a channel's join requests: the channel is its tenant's, or its grant names an admin.
  /// A bound key also requires the right to publish, and as a guest must be that admin's.
  func mayAdmit(_ caller: Caller, to channel: ChannelID, of account: Account) -> Bool {
    guard let own = caller.principal else { return true }
    guard caller.may(.publish, channel, of: account) else { return false }
    if own.tenant == account.record.id { return true }
    guard account.record.state == .active,
      let agents = account.channels[channel]?.grants[own.tenant]?.agents
    else { return false }
    if let binding = caller.binding { return agents[binding.agent]?.isAdmin == true }
    return agents.list.contains(where: \.isAdmin)
  }
}
