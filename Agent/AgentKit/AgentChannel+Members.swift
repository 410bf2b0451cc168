internal import Base
internal import MLS

// Members, their roles and their keys, for programs.
extension AgentChannel {
  /// The members, this agent among them.
  public var roster: [Member] { engine.group.membership.list.map { $0.qualified(at: link.peer) } }
  public var protection: Protection { engine.group.membership.protection }

  /// The events with numbers above `after`, of the last 256. Waits for the first for `timeout` (nil: without end), and then
  /// returns none.
  public func memberEvents(
    after number: UInt64 = 0, timeout: Duration? = .zero
  ) async throws(AgentError) -> [MemberEvent] {
    if timeout != .zero {
      do throws(AgentError) {
        try await link.bounded(timeout, "waiting for events") { () async throws(AgentError) in
          try await self.waitForEvent(after: number)
        }
      } catch {
        if error.code != "timeout" { throw error }
      }
    }
    return engine.group.membership.events.filter { $0.number > number }.map {
      MemberEvent(
        number: $0.number, kind: $0.kind, member: $0.member?.qualified(at: link.peer),
        detail: $0.detail)
    }
  }

  private func waitForEvent(after number: UInt64) async throws(AgentError) {
    try await wait { engine.group.membership.events.last?.number ?? 0 > number }
  }

  /// - Throws: `not_admin`, `not_found`; `conflict` when no admin would be left.
  public func setRole(
    _ role: Role, of member: String, timeout: Duration? = nil
  ) async throws(AgentError) {
    _ = try await change(.setRole(role, of: member), timeout, "changing the role of \(member)")
  }

  /// Admits only verified members from now on. It cannot be undone.
  /// - Throws: `not_admin`; `unverified_member` while a member is unverified or runs an older SDK.
  public func requireVerified(timeout: Duration? = nil) async throws(AgentError) {
    let known = Set(engine.group.membership.list.map(\.key))
    _ = try await change(.requireVerified(known: known), timeout, "requiring verified members")
  }

  /// Verifies a member by the fingerprint that its owner has given, and pins it. A verified admin does so for all members.
  /// - Throws: `not_found`; `key_changed` when the member has another key; `unverified_member` when it is distrusted.
  public func verify(
    _ label: String, fingerprint pasted: String, timeout: Duration? = nil
  ) async throws(AgentError) {
    let fingerprint = try Fingerprint.read(pasted: pasted)
    let membership = engine.group.membership
    guard let member = membership.leaf(of: label).flatMap({ membership.members[$0] }) else {
      throw AgentError.noMember(label, name)
    }
    guard member.fingerprint == fingerprint else {
      throw AgentError.keyChanged(label, from: fingerprint, to: member.fingerprint)
    }
    if case .distrusted(let reason)? = membership.standings[member.key] {
      throw AgentError.distrusted(label, reason)
    }
    if let tenant = member.tenant {
      try pins.pin(
        MemberName(tenant: tenant, name: member.name), fingerprint: fingerprint, isVerified: true)
    }
    try trust(member.key)
    _ = try await change(.markVerified(key: member.key), timeout, "verifying \(label)")
  }

  func reviewMembers(as credential: AgentCredential?) {
    step { now in
      engine.adopt(credential)
      engine.reviewMembers(at: now)
    }
  }

  private func trust(_ key: [UInt8]) throws(AgentError) {
    try noteMembers { membership in
      for (leaf, one) in membership.leaves where one.key == key { membership.trust(leaf) }
    }
  }

  private func noteMembers(_ change: (inout Membership) -> Void) throws(AgentError) {
    try engine.noteMembers(change)
    step { _ in }
  }

  // MARK: adding

  /// The agent's policy may revoke a joiner, or name its root. The tenants are named as in the roster.
  func awaitPolicy(about tenants: [String]) async throws(AgentError) {
    let names: [String] = tenants.compactMap { engine.group.verifier?.localName(of: $0) }
    try await policies.awaitPolicy(about: names, on: link.loop)
  }

  /// Checks the joiner's key against its credential or its pin, and adds it. Returns the Welcome, which for an agent of the
  /// directory is also at the relay.
  func add(
    _ wanted: Joiner, fingerprint pasted: String?, isFromDirectory: Bool,
    acceptsCredential: Bool = true
  ) async throws(AgentError) -> [UInt8] {
    var joiner = wanted
    _ = try MemberName.checked(tenant: joiner.tenant)
    try await awaitPolicy(about: [joiner.tenant])
    let found = Member.fingerprint(of: joiner.key)
    let membership = engine.group.membership
    let label = "\(joiner.tenant)/\(joiner.name.name)"
    let standing = engine.group.standing(of: joiner)
    if case .distrusted(let reason) = standing { throw AgentError.distrusted(label, reason) }
    if let pasted {
      let given = try Fingerprint.read(pasted: pasted)
      guard given == found else { throw AgentError.keyChanged(label, from: given, to: found) }
      try pins.pin(joiner.name, fingerprint: given, isVerified: true)
    }
    // A certified key is pinned too, so that a later key without a credential is a change. A given pin outranks a credential.
    var finding = try pins.check(joiner.name, key: joiner.key, pinsFirstUse: isFromDirectory)
    if standing == .certified, acceptsCredential, try !pins.isGiven(joiner.name) {
      finding = .verified
    }
    if case .changed(let pinned) = finding, membership.roster.requiresVerified {
      throw AgentError.keyChanged(label, from: pinned, to: found)
    }
    if case .verified = finding { joiner.isVerified = true }
    let made = try await commitWithGrant(joiner, isFromDirectory: isFromDirectory)
    if joiner.isVerified { try? trust(joiner.key) }
    if case .changed(let pinned) = finding {
      try? noteMembers {
        $0.note(.keyChanged, $0.member(withKey: joiner.key), "the pinned fingerprint is \(pinned)")
      }
    }
    return made?.welcomes.first?.welcome ?? []
  }

  /// The grant comes first, so that the group never has a guest that cannot reach it.
  private func commitWithGrant(
    _ joiner: Joiner, isFromDirectory: Bool
  ) async throws(AgentError) -> PendingCommit? {
    let membership = engine.group.membership
    let needsGrant = joiner.tenant != membership.home && membership.isAdmin
    if needsGrant { try await grant(joiner) }
    do throws(AgentError) {
      return try await change(.add(joiner, welcomeAtRelay: isFromDirectory))
    } catch {
      if needsGrant { try? noteMembers { $0.grantsDue.insert(joiner.name) } }
      throw error
    }
  }

  // MARK: grants

  /// An older relay, or a key without the scope `invites`, gives no grant. One that the guest's tenant has already is enough.
  private func grant(_ guest: Joiner) async throws(AgentError) {
    do throws(AgentError) {
      try await link.api.grant(localName, to: guest.name, isAdmin: guest.role == .admin)
    } catch {
      guard error.kind != .transport,
        (try? await link.api.guestTenants(of: localName))?.contains(guest.tenant) == true
      else { throw error }
    }
  }

  /// Brings the grants of guests in line with the roster, also those that an earlier run left.
  func updateGrants() async {
    await retrying("cannot update a guest's grant of \(name)") { () throws(AgentError) in
      guard let guest = engine.group.membership.grantsDue.first else { return true }
      let role = role(of: guest)
      do throws(AgentError) {
        if let role {
          try await link.api.grant(localName, to: guest, isAdmin: role == .admin)
        } else {
          try await link.api.revokeGrant(localName, of: guest)
        }
      } catch {
        if error.isRetriable || Task.isCancelled { throw error }
        // A guest that has joined by an invitation has its grant already.
        if role != .member {
          link.monitor.warn("the grant of \(guest.tenant)/\(guest.name) in \(name) stays: \(error)")
        }
      }
      if self.role(of: guest) == role { try noteMembers { $0.grantsDue.remove(guest) } }
      return false
    }
  }

  private func role(of guest: MemberName) -> Role? {
    engine.group.membership.members.values
      .first { $0.tenant == guest.tenant && isSameText($0.name, guest.name) }?.role
  }
}
