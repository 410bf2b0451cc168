internal import AgentHost

extension PolicyKeeper {
  /// Returns once the agent has asked for any policy that it needs to judge members of these tenants.
  func awaitPolicy(about tenants: [String], on loop: AgentLoop) async throws(AgentError) {
    if tenant == nil || tenants.isEmpty { return }
    try await loop.ask { [self] (done: @escaping ResultCallback<Void>) in
      awaitPolicy(about: tenants) { done(.success(())) }
    }
  }
}

extension Agent {
  /// Has the channels judge their members again after each new policy.
  nonisolated func observePolicies() {
    let recheck: @Sendable (String) -> Void = { [weak self] _ in
      if let self { Task { await self.recheckMembers() } }
    }
    link.loop.post { [policies = skills.policies] in _ = policies.observe(recheck) }
  }

  /// Trusts another tenant, `tenant` or `tenant@cluster`, by the fingerprint of its root, which must not come by way of
  /// the relay. Its skills, callers and members are then verified by their credentials.
  /// - Throws: `bad_request`; `conflict` if the credential or the settings name another root.
  public func trust(tenant: String, root fingerprint: String) async throws(AgentError) {
    try given.trust(tenant: tenant, root: fingerprint)
    for hub in hubs { hub.recheckTrust() }
    await recheckMembers()
  }

  /// Withdraws trust from a root, a credential, a skill or an agent's key, until the fingerprint is trusted again.
  /// - Throws: `bad_request`.
  public func distrust(fingerprint: String) async throws(AgentError) {
    try given.distrust(fingerprint)
    for hub in hubs { hub.recheckTrust() }
    await recheckMembers()
  }
}
