internal import Base
internal import Digest
internal import Rights

// What a key for one agent may ask. Every action is listed, so that a new one cannot be forgotten.

extension KeyBinding {
  /// Refuses an action that names another agent, or a channel without the right to it.
  func require(_ action: TokenAction) throws(Fault) {
    switch action {
    case .registerChannel(let channel), .getChannel(let channel), .pending(let channel),
      .awaitPending(let channel, _, _):
      try require(.any, channel)
    case .endChannel(let channel), .releaseChannel(let channel), .listGrants(let channel),
      .revokeGrant(let channel, _), .grantAgent(let channel, _, _, _, _),
      .revokeAgent(let channel, _, _), .createInvite(let channel, _, _),
      .createFederationInvite(let channel, _, _, _):
      try require(.publish, channel)
    case .listInvites(let channel): if !channel.isEmpty { try require(.publish, channel) }
    case .claimChannel(let channel, let creator, _):
      try require(.publish, channel)
      try require(agent: creator)
    case .join(let channel, _, _, let identity):
      try require(.read, channel)
      try require(agent: identity)
    case .registerAgent(let did, _), .changeAgent(let did, _), .endAgent(let did),
      .addKeyPackages(let did, _, _), .countKeyPackages(let did), .endKeyPackages(let did):
      try require(agent: did)
    case .takeKeyPackage:
      guard coversAllChannels || !publish.isEmpty else {
        throw Fault(.forbidden, "the key of agent \(agent) may only read, so it adds no members")
      }
    // These name a record or a list, and are checked against it.
    case .createKey, .createBoundKey, .listKeys, .revokeKey, .listChannels, .revokeInvite,
      .putWelcome, .putWelcomes, .refuseJoin, .getWelcome, .awaitWelcome, .trust, .getKeySkills,
      .setKeySkills, .proveExporter:
      break
    // As for any key of the tenant.
    case .account, .authenticate, .prove, .issueToken, .usage, .listAgents, .getAgent: break
    case .createTenant, .recreateTenant, .listTenants, .suspendTenant, .resumeTenant, .deleteTenant,
      .setQuota, .limits, .changeLimits, .skillLimit, .setSkillLimit, .grant, .grantKnown,
      .dropGrantee, .liveTokens,
      .checkPrincipal, .checkGuests:
      throw Fault(.forbidden)
    }
  }
}

extension Caller {
  /// Whether its binding, if it has one, gives this right to a registered channel.
  func may(_ right: KeyBinding.Right, _ channel: ChannelID, of account: Account) -> Bool {
    binding?.allows(right, account.channels[channel]?.record.name ?? "") ?? true
  }

  func isRevoked(by host: String, in rights: RightsTable) -> Bool {
    let party: Party? = standing?.party ?? principal.map { Party(holderOf: $0, binding) }
    return party.map { rights.isRevoked($0, by: host) } ?? false
  }

  /// Whether it may see and revoke a key of its tenant.
  func manages(_ key: KeyRecord) -> Bool { binding?.contains(key.binding) ?? true }
}

extension TokenEngine {
  /// Whether a grant is for this agent: it is tenant-wide, names the agent, or the agent waits for its Welcome.
  func admits(_ agent: String, by grant: GrantRecord, in account: Account) -> Bool {
    grant.agents.isTenantWide || grant.agents[agent] != nil
      || account.pendingJoins(of: grant).contains { $0.identity.utf8.elementsEqual(agent.utf8) }
  }

  /// Whether the caller's tenant has a grant for the channel that the caller's key may use.
  func isGuest(_ caller: Caller, of channel: ChannelID, in account: Account) -> Bool {
    guard let tenant = caller.principal?.tenant,
      let grant = account.channels[channel]?.grants[tenant],
      !caller.isRevoked(by: account.record.org, in: rights)
    else { return false }
    return caller.binding.map { admits($0.agent, by: grant, in: account) } ?? true
  }

  func checkGuests(
    _ channel: String, _ tenant: TenantID, _ agents: [String], _ caller: Caller
  ) throws(Fault) -> TokenReply {
    try caller.requireAdmin()
    guard let (name, id) = try? channelID(channel), let account = accounts[TenantID(org: name.org)],
      let grant = account.channels[id]?.grants[tenant]
    else { return .guests([]) }
    return .guests(agents.filter { admits($0, by: grant, in: account) })
  }

  /// The first names of a tenant's channels that a binding covers, in no order: at least `limit`, if there are as many.
  func names(
    in account: Account, coveredBy binding: KeyBinding, prefix: String, after: String, limit: Int
  ) -> [String] {
    var seen: Set<[UInt8]> = []
    return (binding.publish + binding.read).flatMap { pattern in
      let isNarrower = pattern.prefix.count > prefix.utf8.count
      let start = isNarrower ? String(decoding: pattern.prefix, as: UTF8.self) : prefix
      return account.names.list(prefix: start, after: after, limit: limit).filter {
        pattern.matches($0) && $0.utf8.starts(with: prefix.utf8)
          && seen.insert(Array($0.utf8)).inserted
      }
    }
  }
}

extension Party {
  /// A caller that an older node has proved without a standing. Its key is active, so it is later than any revocation's time.
  fileprivate init(holderOf principal: Principal, _ binding: KeyBinding?) {
    self.init(tenant: principal.org, name: binding?.agent ?? "", issuedUnix: .max - 1)
  }
}
