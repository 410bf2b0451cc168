internal import Base
internal import Digest

// The agents of a tenant: whoever has the scope `channels` registers and changes them.

extension TokenEngine {
  mutating func decideAgent(
    _ action: TokenAction, _ caller: Caller, entropy: [UInt8], at now: Now
  ) throws(Fault) -> Decision {
    try caller.require(.channels)
    switch action {
    case .registerAgent(let did, let change):
      return try registerAgent(did, change, caller, entropy: entropy, at: now)
    case .listAgents(let org, let capability, let did, let limit, let offset):
      return .answer(
        try listAgents(org, capability, did, limit: limit, offset: offset, caller, at: now))
    case .getAgent(let org, let did):
      let (account, isOwn) = try directory(org, caller)
      let state = try agent(did, account, isOwn: isOwn)
      return .answer(.agent(view(state, account, isOwn: isOwn, at: now), created: false))
    case .changeAgent(let did, let change):
      try check(change.applied(to: AgentDetails()))
      let account = try subject(nil, caller)
      return try changeAgent(agent(did, account, isOwn: true), change, account, caller, at: now)
    case .endAgent(let did): return try endAgent(did, in: subject(nil, caller), caller, at: now)
    case .addKeyPackages(let did, let messages, let lastResort):
      return try addKeyPackages(did, messages, lastResort: lastResort, caller, at: now)
    case .takeKeyPackage(let org, let did, let suite):
      return try takeKeyPackage(org, did, suite, caller, at: now)
    case .countKeyPackages(let did):
      let state = try agent(did, subject(nil, caller), isOwn: true)
      return .answer(.keyPackages(state.stock(at: now.second)))
    case .endKeyPackages(let did): return try endKeyPackages(did, caller, at: now)
    default: invariantFailure("not an action on agents")
    }
  }

  /// The account whose agents are asked for, and whether it is the caller's own.
  func directory(_ org: String?, _ caller: Caller) throws(Fault) -> (Account, isOwn: Bool) {
    guard let own = caller.principal, let org, org != own.org else {
      return (try subject(org, caller), true)
    }
    guard let account = accounts[TenantID(org: org)], account.record.org == org,
      account.record.state == .active
    else { throw Fault(.notFound, "no tenant of that name") }
    return (account, false)
  }

  /// A registered agent. Other tenants do not learn of those that are not public.
  func agent(_ did: String, _ account: Account, isOwn: Bool) throws(Fault) -> AgentState {
    guard let state = account.agents[did], state.record.isActive,
      isOwn || state.record.details.isPublic
    else {
      throw Fault(
        .notFound, isOwn ? "no agent with this DID" : "the tenant has no public agent with this DID"
      )
    }
    return state
  }

  func view(_ state: AgentState, _ account: Account, isOwn: Bool, at now: Now) -> AgentView {
    let agent = state.record
    return AgentView(
      id: "\(RecordAddress(tenant: account.record.id, record: agent.id))", did: agent.did,
      org: account.record.org, details: agent.details, isActive: agent.isActive,
      created: agent.created, updated: agent.updated,
      stock: isOwn ? state.stock(at: now.second) : nil)
  }

  private func registerAgent(
    _ did: String, _ change: AgentChange, _ caller: Caller, entropy: [UInt8], at now: Now
  ) throws(Fault) -> Decision {
    let account = try subject(nil, caller)
    let known = account.agents[did]
    // Agents register whenever they start.
    if let known, known.record.isActive {
      return try changeAgent(known, change, account, caller, at: now)
    }
    guard (1...Limits.identityBytes).contains(did.utf8.count), isPlain(did) else {
      throw Fault(
        .badRequest,
        "did is 1 to \(Limits.identityBytes) bytes of text without control characters")
    }
    try requireQuota(caller, at: now)
    var mutations: [Mutation] = []
    if known == nil, account.agents.count >= Limits.agentsPerTenant {
      // One that was deregistered is remembered for its used key packages only.
      let ended = account.agents.byID.values.filter { !$0.record.isActive }
      guard let oldest = ended.min(by: { $0.record.updated < $1.record.updated }) else {
        throw Fault(.conflict, "the tenant has \(Limits.agentsPerTenant) agents: delete one")
      }
      mutations.append(.dropAgent(account.record.id, oldest.record.id))
    }
    var agent = AgentRecord(
      id: known?.record.id ?? RecordID(entropy, at: 0), generation: account.record.generation,
      did: did, details: change.applied(to: AgentDetails()), isActive: true, created: now.wall,
      updated: now.wall)
    agent.forgotten = known?.record.forgotten ?? 0
    if known == nil, account.agents[agent.id] != nil {
      throw Fault(.unavailable, "an id was drawn twice")
    }
    try check(agent.details)
    try requireFreeSpace(agent.bytes, account)
    return .change(
      Change(
        mutations: mutations + [.putAgent(account.record.id, agent)],
        reply: .agent(
          view(AgentState(record: agent), account, isOwn: true, at: now), created: true),
        effects: [caller.audit("agent.create", did, from: nil, to: agent.details)]))
  }

  private func changeAgent(
    _ old: AgentState, _ change: AgentChange, _ account: Account, _ caller: Caller, at now: Now
  ) throws(Fault) -> Decision {
    var new = old
    new.record.details = change.applied(to: old.record.details)
    if new.record.details == old.record.details {
      return .answer(.agent(view(old, account, isOwn: true, at: now), created: false))
    }
    try check(new.record.details)
    try requireFreeSpace(new.record.bytes - old.record.bytes, account)
    new.record.updated = now.wall
    return .change(
      Change(
        mutations: [.putAgent(account.record.id, new.record)],
        reply: .agent(view(new, account, isOwn: true, at: now), created: false),
        effects: [
          caller.audit(
            "agent.change", old.record.did, from: old.record.details, to: new.record.details)
        ]))
  }

  func endAgent(
    _ did: String, in account: Account, _ caller: Caller, at now: Now
  ) throws(Fault) -> Decision {
    let tenant = account.record.id
    let state = try agent(did, account, isOwn: true)
    var ended = state
    ended.record.isActive = false
    ended.record.updated = now.wall
    var change = Change(mutations: [])
    change.reply = .agent(view(ended, account, isOwn: true, at: now), created: false)
    change.effects.append(caller.audit("agent.end", did))
    change.effects.append(.keyEnded(tenant, state.record.removalID))
    if state.used.isEmpty, state.lastResorts.isEmpty {
      change.mutations = [.dropAgent(tenant, state.record.id)]
      return .change(change)
    }
    ended.record.details = AgentDetails()
    change.mutations = [.putAgent(tenant, ended.record)]
    change.mutations += withdrawal(state, tenant)
    return .change(change)
  }

  private func listAgents(
    _ org: String?, _ capability: String, _ did: String, limit: Int, offset: Int, _ caller: Caller,
    at now: Now
  ) throws(Fault) -> TokenReply {
    let (account, isOwn) = try directory(org, caller)
    let limit = limit <= 0 ? Limits.agentRows : min(limit, Limits.agentRows)
    var found = [AgentState]()
    var total = 0
    if did.isEmpty {
      (found, total) = account.agents.page(
        capability, publicOnly: !isOwn, offset: offset, limit: limit)
    } else if let one = try? agent(did, account, isOwn: isOwn), one.has(capability) {
      found = offset > 0 ? [] : [one]
      total = 1
    }
    return .agents(found.map { view($0, account, isOwn: isOwn, at: now) }, total: total)
  }

  /// Whether the text is free of control characters.
  func isPlain(_ text: String) -> Bool {
    text.unicodeScalars.allSatisfy { $0.value >= 0x20 && $0.value != 0x7f }
  }

  private func check(_ agent: AgentDetails) throws(Fault) {
    func refuse(_ name: String, _ most: Int) -> Fault {
      Fault(.badRequest, "\(name) has at most \(most) bytes of text without control characters")
    }
    guard agent.name.utf8.count <= Limits.agentNameBytes, isPlain(agent.name) else {
      throw refuse("display_name", Limits.agentNameBytes)
    }
    guard agent.endpoint.utf8.count <= Limits.agentEndpointBytes, isPlain(agent.endpoint) else {
      throw refuse("endpoint", Limits.agentEndpointBytes)
    }
    guard agent.capabilities.count <= Limits.agentCapabilities else {
      throw Fault(.badRequest, "capabilities are at most \(Limits.agentCapabilities)")
    }
    for one in agent.capabilities {
      guard (1...Limits.agentCapabilityBytes).contains(one.utf8.count), isPlain(one) else {
        throw refuse("a capability is not empty and", Limits.agentCapabilityBytes)
      }
    }
    guard agent.metadata.utf8.count <= Limits.agentMetadataBytes else {
      throw Fault(
        .badRequest,
        "metadata has at most \(Limits.agentMetadataBytes) bytes as JSON without blanks")
    }
  }

  /// Refuses what would keep too much of a tenant in memory.
  func requireFreeSpace(_ bytes: Int, _ account: Account) throws(Fault) {
    guard bytes <= 0 || account.agents.bytes + bytes <= Limits.agentBytesPerTenant else {
      throw Fault(
        .conflict,
        "agents and key packages of the tenant fill \(Limits.agentBytesPerTenant >> 20) MiB: delete some"
      )
    }
  }
}
