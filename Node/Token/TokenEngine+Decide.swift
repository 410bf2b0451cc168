internal import Base
internal import Digest

extension TokenEngine {
  /// Decides a request by what is written now. Changes nothing but leases, polls and counts.
  mutating func decide(
    _ request: TokenRequest, entropy: [UInt8], at now: Now
  ) throws(Fault) -> Decision {
    if case .foreign(let text, _) = request.caller {
      return try decideForeign(text, request.action, entropy: entropy, at: now)
    }
    let caller = try certifiedCaller(of: request, at: now)
    if caller.principal?.isOfPeer == true, !request.action.isOpenToPeers {
      throw Fault(
        .forbidden, "an agent of another cluster may only join channels and call exported skills")
    }
    try caller.binding?.require(request.action)
    switch request.action {
    case .trust(let request): return try decideTrust(request, caller, entropy: entropy, at: now)
    case .createTenant, .listTenants, .suspendTenant, .resumeTenant, .deleteTenant, .setQuota,
      .account, .recreateTenant, .limits, .changeLimits, .skillLimit, .setSkillLimit:
      return try decideTenant(request.action, caller, entropy: entropy, at: now)
    case .createKey, .listKeys, .revokeKey, .authenticate, .prove, .issueToken, .checkPrincipal,
      .liveTokens, .createBoundKey, .getKeySkills, .setKeySkills, .proveExporter:
      return try decideKey(request.action, caller, entropy: entropy, at: now)
    case .registerChannel, .listChannels, .getChannel, .endChannel, .grant, .grantKnown,
      .listGrants, .revokeGrant, .dropGrantee, .claimChannel, .releaseChannel, .grantAgent,
      .revokeAgent:
      return try decideChannel(request.action, caller, at: now)
    case .createInvite, .createFederationInvite, .listInvites, .revokeInvite:
      return try decideInvite(request.action, caller, entropy: entropy, at: now)
    case .join(let channel, let token, let keyPackage, let identity):
      return try join(
        channel, token, keyPackage, identity, caller, entropy: entropy, at: now)
    case .pending(let channel):
      return .answer(.pending(try lease(channel, limit: 1, caller, at: now).leased))
    case .awaitPending(let channel, let limit, _):
      return try awaitPending(channel, limit: limit, caller, at: now)
    case .awaitWelcome(let id, _): return try awaitWelcome(id, caller, at: now)
    case .putWelcomes(let ids, let welcome):
      return try putWelcomes(ids, welcome, of: request.batchOwner, caller)
    case .refuseJoin(let id, let reason): return try refuseJoin(id, reason, caller, at: now)
    case .putWelcome(let id, let welcome):
      return try putWelcome(id, welcome, caller, at: now)
    case .getWelcome(let id): return .answer(try getWelcome(id, caller, at: now))
    case .checkGuests(let channel, let tenant, let agents):
      return .answer(try checkGuests(channel, tenant, agents, caller))
    case .usage(let org, let from, let to):
      return .answer(try usage(org, from: from, to: to, caller, at: now))
    case .registerAgent, .listAgents, .getAgent, .changeAgent, .endAgent, .addKeyPackages,
      .takeKeyPackage, .countKeyPackages, .endKeyPackages:
      return try decideAgent(request.action, caller, entropy: entropy, at: now)
    }
  }

  private func decideTenant(
    _ action: TokenAction, _ caller: Caller, entropy: [UInt8], at now: Now
  ) throws(Fault) -> Decision {
    switch action {
    case .account(let org):
      let account = try subject(org, caller)
      let key = caller.principal.flatMap { account.keys[$0.key] }
      return .answer(.account(view(account, at: now), key.map { view(account, $0) }))
    default: try caller.requireAdmin()
    }
    switch action {
    case .createTenant(let org, let withKey):
      return try createTenant(org, withKey: withKey, caller, entropy: entropy, at: now)
    case .recreateTenant(let org, let withKey):
      return try createTenant(
        org, withKey: withKey, keepsChannels: true, caller, entropy: entropy, at: now)
    case .listTenants(let after, let limit): return .answer(listTenants(after, limit, at: now))
    case .suspendTenant(let org): return try setState(org, .suspended, caller, at: now)
    case .resumeTenant(let org): return try setState(org, .active, caller, at: now)
    case .deleteTenant(let org): return try deleteTenant(org, caller, at: now)
    case .setQuota(let org, let quota): return try setQuota(org, quota, caller, at: now)
    case .limits(let org): return .answer(.limits(try account(named: org).limits))
    case .skillLimit(let org): return .answer(.skillLimit(try account(named: org).skillLimit))
    case .setSkillLimit(let org, let most): return try setSkillLimit(org, most, caller)
    case .changeLimits(let org, let change): return try changeLimits(org, change, caller)
    default: invariantFailure("not an action on tenants")
    }
  }

  private func decideKey(
    _ action: TokenAction, _ caller: Caller, entropy: [UInt8], at now: Now
  ) throws(Fault) -> Decision {
    switch action {
    case .createKey(let org, let label, let scopes, let ttl):
      return try createKey(
        org, label: label, scopes: scopes, ttlSeconds: ttl, caller, entropy: entropy, at: now)
    case .createBoundKey(let org, let label, let scopes, let ttl, let agent, let publish, let read):
      return try createKey(
        org, label: label, scopes: scopes, ttlSeconds: ttl,
        binding: KeyBinding(agent: agent, publish: publish, read: read), caller, entropy: entropy,
        at: now)
    case .listKeys(let org):
      try caller.require(.keys)
      let account = try subject(org, caller)
      let keys = account.keys.values.oldestFirst { $0.isApiKey && caller.manages($0) }
      return .answer(.keys(keys.map { view(account, $0) }))
    case .revokeKey(let id): return try revokeKey(id, caller, at: now)
    case .getKeySkills(let id): return try keySkills(id, replacingWith: nil, caller, at: now)
    case .setKeySkills(let id, let skills):
      return try keySkills(id, replacingWith: skills, caller, at: now)
    case .proveExporter(let skill, _):
      try caller.requireSkill(toExport: skill)
      return try prove(caller, withTerms: true, withStanding: true, at: now)
    case .authenticate:
      guard let principal = caller.principal else {
        throw Fault(.badRequest, "an operator has no key")
      }
      return .answer(.principal(principal, caller.scopes))
    case .prove: return try prove(caller, withTerms: false, at: now)
    case .liveTokens(let kid): return .answer(try liveTokens(kid, caller, at: now))
    case .issueToken(let ttl, let scope):
      return try issueToken(ttlSeconds: ttl, scope: scope, caller, at: now)
    case .checkPrincipal(let principal):
      try caller.requireAdmin()
      guard let account = accounts[principal.account],
        account.record.org == accountName(of: principal.org),
        let key = account.keys[principal.key]
      else { throw Fault(.unauthorized, "the key is gone") }
      try account.record.check(key, wall: now.wall)
      return .answer(.principal(principal, key.scopes))
    default: invariantFailure("not an action on keys")
    }
  }

  private func decideChannel(
    _ action: TokenAction, _ caller: Caller, at now: Now
  ) throws(Fault) -> Decision {
    switch action {
    case .registerChannel(let name): return try registerChannel(name, caller, at: now)
    case .claimChannel(let name, let creator, let replace):
      return try claimChannel(name, creator, replace: replace, caller, at: now)
    case .releaseChannel(let name): return try releaseChannel(name, caller)
    case .listChannels(let prefix, let after, let limit):
      try caller.require(.channels)
      return .answer(try listChannels(prefix, after, limit, caller))
    case .getChannel(let name):
      try caller.require(.channels)
      let (state, owned) = try visible(name, caller)
      return .answer(.channel(view(state, name, owned: owned), created: false))
    case .endChannel(let name): return try endChannel(name, caller, at: now)
    case .grant(let name, let org):
      try caller.requireAdmin()
      _ = try account(named: channelID(name).0.org)
      _ = try account(named: accountName(of: org))
      fallthrough
    case .grantKnown(let name, let org):
      try caller.requireAdmin()
      guard isTenantName(org) else { throw Fault(.notFound, "no tenant of that name") }
      return try grant(name, org, TenantID(org: org), caller, at: now)
    case .dropGrantee(let tenant, let before):
      return try dropGrantee(tenant, before, caller, at: now)
    case .listGrants(let name): return .answer(try listGrants(name, caller))
    case .revokeGrant(let name, let org): return try revokeGrant(name, org, caller)
    case .grantAgent(let name, let org, let agent, let isAdmin, let isKnown):
      let agent = GrantAgents.Agent(name: agent, isAdmin: isAdmin)
      return try grantAgent(name, org, agent, isKnown: isKnown, caller, at: now)
    case .revokeAgent(let name, let org, let agent):
      return try revokeAgent(name, org, agent, caller, at: now)
    default: invariantFailure("not an action on channels")
    }
  }

  private func decideInvite(
    _ action: TokenAction, _ caller: Caller, entropy: [UInt8], at now: Now
  ) throws(Fault) -> Decision {
    switch action {
    case .createInvite(let channel, let maxUses, let ttl):
      return try createInvite(
        channel, maxUses: maxUses, ttlSeconds: ttl, caller, entropy: entropy, at: now)
    case .createFederationInvite(let channel, let maxUses, let ttl, let tenant):
      return try createInvite(
        channel, maxUses: maxUses, ttlSeconds: ttl, federation: tenant, caller, entropy: entropy,
        at: now)
    case .listInvites(let channel): return .answer(try listInvites(channel, caller, at: now))
    case .revokeInvite(let id): return try revokeInvite(id, caller)
    default: invariantFailure("not an action on invites")
    }
  }
}
