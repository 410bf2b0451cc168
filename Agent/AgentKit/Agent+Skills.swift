internal import RegistryMessages

/// Skills: an agent makes its own known, and finds others by theirs.
extension Agent {
  /// This agent's name at registries: `12D3KooW...`, made from its key. It stays the same over restarts.
  public nonisolated var peerID: String { registry.peerID }

  /// Makes these skills known at the registry, in place of those before. Heartbeats keep them there until `unregister` or
  /// `close`; of an agent that was killed they go after the registry's `registry.ttl` (30 s).
  /// - Throws: `bad_request` for no skill or more than 256, `unavailable` when no registry answers, `timeout`, and what the
  ///   registry refuses.
  public func register(
    _ skills: [Skill], description: String = "", timeout: Duration = .seconds(30)
  ) async throws(AgentError) {
    guard (1...AgentLimits.skills).contains(skills.count) else {
      throw AgentError(
        .runtime, "bad_request", "an agent registers 1 to \(AgentLimits.skills) skills",
        remedy: skills.isEmpty ? "unregister() takes all skills out" : "")
    }
    let place = settings.contact.map { "\($0)/\(peerID)" }
    let request = AnycastRegisterSkillsRequest(
      peerID: peerID, skills: skills.map { $0.message(contact: place) },
      agentName: settings.identity, agentDescription: description)
    await contact?.begin()
    let registry = await registryForCalls()
    try await within(timeout, "registering at \(settings.registry)") {
      () async throws(AgentError) in
      try await registry.register(request)
    }
  }

  /// Takes this agent's skills out of the registry; without an effect when it has none there.
  /// - Throws: `unavailable` when no registry answers, `timeout`.
  public func unregister(timeout: Duration = .seconds(30)) async throws(AgentError) {
    let registry = registry
    try await within(timeout, "unregistering at \(settings.registry)") {
      () async throws(AgentError) in
      try await registry.unregister()
    }
  }

  /// Finds agents with this skill, those of federated relays too: at most `limit` (1 to 1,000) that have all these tags.
  /// The skills that peer clusters export come last; the `name` of each is the one to call.
  /// - Throws: `bad_request` for an empty skill, `unavailable` when no registry answers, `timeout`.
  public func discover(
    _ skill: String, tags: [String: String] = [:], limit: Int = 100,
    timeout: Duration = .seconds(30)
  ) async throws(AgentError) -> [FoundAgent] {
    let request = AnycastDiscoverBySkillRequest(
      skillID: skill, tags: tags, limit: Int32(clamping: limit), federated: true)
    let registry = await registryForCalls()
    return try await within(timeout, "discovering at \(settings.registry)") {
      [links] () async throws(AgentError) in
      let exported = await links.exportedSkills(skill, within: timeout / 2).filter { found in
        tags.allSatisfy { found.skills[0].tags[$0] == $1 }
      }
      if exported.isEmpty { return try await registry.discover(request) }
      var registered: [FoundAgent] = []
      do throws(AgentError) {
        registered = try await within(
          min(ClusterLinks.shortWait, timeout / 3), "asking the registry"
        ) { () async throws(AgentError) in
          try await registry.discover(request)
        }
      } catch {
        // The registry's port has no TLS, and may be closed to this agent.
        guard error.kind == .transport else { throw error }
        links.home.monitor.warn("only the skills of peer clusters are found: \(error)")
      }
      return Array((registered + exported).prefix(limit > 0 ? limit : .max))
    }
  }

  private func registryForCalls() async -> RegistryLink {
    guard settings.registration != .open else { return registry }
    await registry.actForTenant(privately: settings.registration == .private) {
      [link] () async throws(AgentError) in try await link.token()
    }
    return registry
  }
}
