internal import AgentStore
internal import Base
internal import BaseCrypto
internal import ChannelMessages
internal import Credentials
internal import MLS

// An agent's key packages. With those at the token API, others add it while it is away.
extension Agent {
  /// An offer to be added to one channel, for an agent that adds this one by hand. Its private keys are kept until `join`; it
  /// is good for 84 days.
  public func makeKeyPackage() throws(AgentError) -> [UInt8] {
    let made = try makePackage()
    let row = StoredKeyPackage(made)
    try keep([row])
    return row.message
  }

  func keep(_ packages: [StoredKeyPackage]) throws(AgentError) {
    try settings.requireDirectory()
    try withStore { () throws(Fault) in
      try store.write(packages.map { .put(.keyPackage, $0.name, $0.encoded) })
    }
  }

  func dropOldPackages() throws(AgentError) {
    try withStore { () throws(Fault) in
      var old: [AgentStore.Change] = []
      for name in try store.names(.keyPackage) {
        if let row = try store.value(.keyPackage, name), StoredKeyPackage.isOver(row) {
          old.append(.delete(.keyPackage, name))
        }
      }
      if !old.isEmpty { try store.write(old) }
    }
  }

  /// References of the key packages that others may add this agent by.
  func offered() throws(AgentError) -> [[UInt8]] {
    let names = try withStore { () throws(Fault) in try store.names(.keyPackage) }
    return names.compactMap { StandardBase64.decode($0) }
  }

  /// `group`: the id of the group that this agent asks to join, perhaps with an invitation's `secret`.
  func makePackage(group: [UInt8]? = nil, secret: InvitationSecret? = nil) throws(AgentError)
    -> KeyPackageSecrets
  {
    let now = Wall.seconds
    return try withMLS { () throws(MLSError) in
      try .make(
        settings.identity, signatureKey, lifetime: now - 3_600...now + 84 * 86_400,
        credential: settings.credential, group: group, secret: secret)
    }
  }

  // MARK: at the token API

  /// Lets agents of the same tenant add this one to their channels, also while it is away; `isPublic`: those of other tenants,
  /// too. Ten to twenty key packages lie at the token API from then on, and used ones are replaced while this agent runs. It is
  /// listed there under its name. `join(_:timeout:)` brings it into a channel.
  /// - Throws: `unreachable` when no token API answers, and what it refuses.
  public func offerKeyPackages(
    isPublic: Bool = false, timeout: Duration? = nil
  ) async throws(AgentError) {
    try settings.requireDirectory()
    let api = link.api
    try await link.bounded(timeout, "offering key packages") { () async throws(AgentError) in
      try await api.list(self.settings.identity, isPublic: isPublic)
      try await self.withdrawStalePackages()
      try await self.fillUp()
    }
    if supplier == nil { supplyPackages(after: AgentLimits.supplyPause) }
  }

  private static let offeredRow: String = "/offered"

  /// The offered key packages prove another credential than the one in use.
  var hasStalePackages: Bool {
    credential.map { (try? store.text(in: Self.offeredRow)) != $0.certificate.fingerprint } ?? false
  }

  func supplyPackages(after first: Duration) {
    supplier?.cancel()
    supplier = Task { [weak self] in
      var pause: Duration = first
      while !Task.isCancelled {
        try? await Task.sleep(for: exchange(&pause, with: AgentLimits.supplyPause))
        do throws(AgentError) {
          try await self?.withdrawStalePackages()
          try await self?.fillUp()
        } catch {
          if !Task.isCancelled { self?.link.monitor.warn("cannot offer key packages: \(error)") }
        }
      }
    }
  }

  /// Withdraws what an earlier replica has offered, whose private keys are gone, or this directory under another credential.
  private func withdrawStalePackages() async throws(AgentError) {
    guard hasStalePackages, let current = credential?.certificate.fingerprint else { return }
    try await link.api.withdrawPackages(of: settings.identity)
    try store.set(Self.offeredRow, to: current)
  }

  /// Replaces key packages that were taken, when few are left, and forgets those whose time is over.
  private func fillUp() async throws(AgentError) {
    try dropOldPackages()
    let stock = try await link.api.stock(of: settings.identity)
    if stock.available >= stock.lowWater { return }
    let count = min(2 * stock.lowWater - stock.available, AgentLimits.keyPackages)
    var made: [StoredKeyPackage] = []
    for _ in 0..<count { made.append(StoredKeyPackage(try makePackage())) }
    try keep(made)
    try await link.api.offer(made.map(\.message), of: settings.identity)
  }

  /// Joins a channel that another agent has added this one to by a key package that was offered. This agent's API key must be
  /// allowed to use the channel.
  /// - Throws: `not_found` when nobody has, `timeout`.
  public func join(
    _ name: String, timeout: Duration? = .seconds(30)
  ) async throws(AgentError) -> AgentChannel {
    if case .member(let known) = try await seat(in: name, timeout: timeout) { return known }
    return try await link.bounded(timeout, "joining \(name)") { () async throws(AgentError) in
      let name = try await self.links.resolve(name)
      try await self.awaitPolicy(for: name)
      let link = try self.links.link(of: name)
      for package in try await self.offered() {
        var request = GetWelcomeRequest()
        request.channel = link.localName(name)
        request.keyPackageRef = package
        do throws(AgentError) {
          let found: GetWelcomeResponse = try await link.ask(
            "GetWelcome", request, about: request.channel)
          return try await self.join(name, welcome: found.welcome)
        } catch {
          if error.code != "not_found" { throw error }
        }
      }
      throw AgentError(
        .runtime, "not_found", "nobody has added this agent to \(name)",
        remedy: "have a member add it, or join with an invitation")
    }
  }
}

extension AgentChannel {
  /// Adds an agent that offers key packages, whether it runs or not: it comes in by `Agent.join(_:timeout:)`. `tenant`: where it
  /// belongs to another one. A guest gets its grant at the relay. `role`: nil makes a guest a member, and others admins.
  ///
  /// The agent is verified by its `fingerprint`, or by a credential under the root that this agent trusts for its tenant.
  /// Otherwise its key is the token API's word the first time, and then pinned.
  /// - Throws: `not_found` when no such agent offers any, `conflict` when it is a member; `not_admin`, `key_changed`,
  ///   `unverified_member`.
  public func add(
    agent other: String, tenant: String? = nil, role: Role? = nil, fingerprint: String? = nil,
    timeout: Duration? = nil
  ) async throws(AgentError) {
    let membership = engine.group.membership
    guard membership.isAdmin else { throw AgentError.notAdmin(name, "add members to") }
    let wanted = MemberName(tenant: tenant ?? membership.home, name: other)
    guard QualifiedName(wanted.tenant) == nil else {
      throw AgentError(
        .runtime, "not_found", "the directory has no agents of other clusters",
        remedy: "give the agent an invitation")
    }
    guard membership.leaves(replacedBy: wanted, key: []).isEmpty else {
      throw AgentError(.runtime, "conflict", "\(other) is in \(name) already")
    }
    let home = membership.home
    try await link.bounded(timeout, "adding \(other)") { () async throws(AgentError) in
      let bytes = try await self.link.api.take(from: other, tenant: wanted.tenant)
      guard let package = (try? MLSMessage(decoding: bytes))?.keyPackage,
        isSameText(ChannelGroup.name(package.leaf.credential), other)
      else { throw AgentError(.mls, "mls", "the token API gave no key package of \(other)") }
      let joiner = Joiner(package, tenant: tenant, role: role, home: home)
      _ = try await self.add(joiner, fingerprint: fingerprint, isFromDirectory: true)
    }
  }
}
