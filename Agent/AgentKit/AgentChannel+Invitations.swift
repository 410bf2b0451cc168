internal import Base
internal import BaseCrypto
internal import MLS

// Lets the holders of invitations in.
extension AgentChannel {
  /// A token that lets others ask to join, `uses` times within so many `seconds`; any admin that runs lets them in.
  /// Those with a credential under a trusted root are verified. Any other key is the holder's on the relay's word.
  ///
  /// In a channel that requires verified members the token admits only the former, and this agent needs a credential of the
  /// channel's tenant.
  /// - Throws: `not_admin`, `unverified_member` without that credential; `unreachable` when no token API answers, and what it
  ///   refuses.
  public func invite(
    uses: Int = 1, seconds: Int = 3_600, timeout: Duration? = nil
  ) async throws(AgentError) -> String {
    try await link.bounded(timeout, "inviting") { () async throws(AgentError) in
      try await self.inviteNow(uses, seconds)
    }
  }

  /// An invitation whose holder is verified, whatever the relay does. It admits agents of one `tenant` (nil: the channel's) in
  /// one `role` (nil: admin for that tenant, member for others). Removing or demoting a verified admin ends all open ones.
  /// For `tenant@cluster` the token ends in `@` and the name of this cluster.
  /// - Throws: `not_admin`, `unverified_member` when this agent is not verified itself, and what `invite` throws.
  public func inviteVerified(
    tenant: String? = nil, role: Role? = nil, uses: Int = 1, seconds: Int = 3_600,
    timeout: Duration? = nil
  ) async throws(AgentError) -> Invitation {
    try await link.bounded(timeout, "inviting") { () async throws(AgentError) in
      try await self.inviteVerifiedNow(tenant, role, uses, seconds)
    }
  }

  private func inviteNow(_ uses: Int, _ seconds: Int) async throws(AgentError) -> String {
    let membership = engine.group.membership
    guard membership.roster.requiresVerified else {
      return try await makeInvite(uses, seconds).token
    }
    guard engine.group.verifier?.isCertified(in: membership.home) == true else {
      throw AgentError.unverified(
        name,
        "the holder of a token alone is not, unless the inviter has a valid credential of \(membership.home)"
      )
    }
    let secret = InvitationSecret.forCredentials()
    return secret.token(around: try await open(secret, for: membership.home, nil, uses, seconds))
  }

  private func inviteVerifiedNow(
    _ wanted: String?, _ role: Role?, _ uses: Int, _ seconds: Int
  ) async throws(AgentError) -> Invitation {
    let home = engine.group.membership.home
    var tenant = try MemberName.checked(tenant: wanted ?? home)
    var ending = ""
    if let guest = QualifiedName(tenant) {
      let peers = try await link.api.peers()
      if try peers.isOwn(guest.cluster) {
        tenant = guest.name
      } else {
        ending = "@" + peers.cluster
      }
    }
    let secret = InvitationSecret(key: Secret.random(InvitationSecret.bytes))
    let token = try await open(secret, for: tenant, role, uses, seconds)
    let requiresVerified = engine.group.membership.roster.requiresVerified
    return Invitation(
      token: token + ending, secret: secret.text(requiresVerified: requiresVerified))
  }

  /// Commits the terms of a verified invitation, and returns the relay's token for it.
  private func open(
    _ secret: InvitationSecret, for tenant: String, _ role: Role?, _ uses: Int, _ seconds: Int
  ) async throws(AgentError) -> String {
    let home = engine.group.membership.home
    // The token API checks the uses and the seconds.
    let invite = try await makeInvite(uses, seconds)
    let terms = OpenInvitation(
      id: secret.id, relayID: invite.id ?? "", tenant: tenant,
      role: role ?? (tenant == home ? .admin : .member), usesLeft: UInt32(clamping: uses),
      expires: Wall.seconds + UInt64(UInt32(clamping: seconds)))
    _ = try await change(.invite(terms, secret))
    return invite.token
  }

  private func makeInvite(_ uses: Int, _ seconds: Int) async throws(AgentError) -> TokenApi.Invite {
    _ = try await change(.announce)
    guard engine.group.membership.isAdmin else { throw AgentError.notAdmin(name, "invite to") }
    let invite = try await link.api.invite(localName, uses: uses, seconds: seconds)
    try check()
    try engine.becomeOwner()
    return invite
  }

  /// Adds the owner of this key package, which must have the key of the agent that was found; returns the Welcome. The agent
  /// counts as one of the tenant in which it takes requests.
  func admit(_ keyPackage: [UInt8], of agent: FoundAgent) async throws(AgentError) -> [UInt8] {
    guard let package = (try? MLSMessage(decoding: keyPackage))?.keyPackage,
      PeerName.make(package.leaf.signatureKey) == agent.peerID
    else { throw AgentError(.mls, "mls", "the key package is not that of \(agent.peerID)") }
    let joiner = Joiner(
      package, tenant: ChannelGroup.home(of: agent.contact), home: engine.group.membership.home)
    // The relay's registry has chosen the name and the tenant, so it could offer any agent that has a credential.
    return try await add(joiner, fingerprint: nil, isFromDirectory: false, acceptsCredential: false)
  }

  /// While this agent is an admin: waits at the token API for join requests, and adds all that have come with one commit.
  func admit() async {
    await retrying("cannot admit agents to \(name)") { () throws(AgentError) in
      guard engine.group.membership.isAdmin else { return true }
      let found = try await link.api.awaitJoinRequests(localName) { await self.isTurnToAdmit() }
      let requests = found.compactMap { request in
        let message = StandardBase64.decode(request.keyPackage).flatMap {
          try? MLSMessage(decoding: $0)
        }
        return message?.keyPackage.map {
          JoinRequest(
            id: request.id, package: $0, tenant: request.tenant, inviteID: request.inviteId)
        }
      }
      try await awaitPolicy(about: found.compactMap { $0.tenant })
      if !requests.isEmpty { _ = try await change(.admit(requests)) }
      return false
    }
  }

  /// An inviter admits at once. Other admins step in when nobody has been added for a while, so that they neither compete for
  /// epochs nor use up their key's rate of calls. One that cannot honour an open invitation lets the others go first.
  private func isTurnToAdmit() async -> Bool {
    let membership = engine.group.membership
    let size = membership.leaves.count
    let isCertified = engine.group.speaksForTenant
    let open = membership.roster.invitations.filter { $0.usesLeft > 0 && $0.expires > Wall.seconds }
    let isUnable = open.contains {
      membership.secrets[$0.id] == nil || $0.needsCredential && !isCertified
    }
    let turns = Double.random(in: 1...2) + (isUnable ? 2 : 0)
    let end = ContinuousClock.now + AgentLimits.admissionDelay * turns
    // A creator without a credential would otherwise take every such request first, and keep it from the inviter.
    let yields = !isCertified && open.contains(where: \.needsCredential)
    while !engine.group.isOwner || yields, !Task.isCancelled, ContinuousClock.now < end {
      try? await Task.sleep(for: AgentLimits.admissionDelay / 8)
    }
    return engine.group.isOwner || engine.group.membership.leaves.count <= size
  }

  /// Gives the token API the Welcomes of accepted commits, also those that an earlier run left.
  func deliverWelcomes() async {
    await retrying("cannot deliver a Welcome of \(name)") { () throws(AgentError) in
      guard let (requests, welcome) = try engine.store.undeliveredWelcomes().first else {
        return true
      }
      do throws(AgentError) {
        try await link.api.welcome(requests, welcome)
      } catch {
        if error.isRetriable || error.kind == .auth || Task.isCancelled { throw error }
        link.monitor.warn("the token API refuses a Welcome of \(name): \(error)")
      }
      try engine.store.noteDelivered(requests)
      return false
    }
  }

  /// Repeats the work, with a backoff after failures, until it returns true or the channel ends.
  func retrying(_ what: String, _ work: () async throws(AgentError) -> Bool) async {
    var backoff = AgentLimits.shortestRest
    var lastCode: String?
    while isRunning, !Task.isCancelled {
      do throws(AgentError) {
        if try await work() { return }
        backoff = AgentLimits.shortestRest
        lastCode = nil
      } catch {
        guard isRunning else { return }
        // The monitor has a line for an outage already.
        if error.code != lastCode, error.kind != .transport {
          link.monitor.warn("\(what): \(error)")
        }
        lastCode = error.code
        try? await Task.sleep(for: backoff)
        if error.kind != .transport { backoff = min(backoff * 2, AgentLimits.longestRest) }
      }
    }
  }
}
