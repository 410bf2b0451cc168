internal import AgentHost
internal import AgentStore
internal import Base
internal import BaseCrypto
internal import MLS
internal import MLSCrypto

/// An agent: a name, its keys, and its channels at a relay. Everything it needs after a restart is in its directory.
///
/// Calls that wait take a `timeout`, which bounds the whole call: it then throws `timeout`. Names of channels are
/// `org/namespace/service`, at most 256 bytes; another one throws `bad_channel_name`. Channels and skills of a peer cluster
/// end in `@cluster`.
public actor Agent {
  public nonisolated let settings: AgentSettings
  let link: RelayLink
  let links: ClusterLinks
  let registry: RegistryLink
  /// Where others ask for this agent.
  let contact: ContactLink?
  let store: AgentStore
  let signatureKey: SignatureKey
  /// By the bytes of their names: Swift's strings call names equal that are two channels at the relay.
  private var channels: [[UInt8]: AgentChannel] = [:]
  /// Channels with a `join` under way.
  var joining: Set<[UInt8]> = []
  private(set) var isClosed = false
  nonisolated var roots: TrustedRoots { skills.trust.roots }
  var given: GivenTrust { GivenTrust(roots, store) }
  let skills: SkillContext
  let finder: SkillFinder
  let credentialWatch: CredentialWatch?
  var hubs: [SkillHub] = []
  var madeRouter: CallRouter?
  let ownTenant: OwnTenant
  /// The answer of `ownTenant`, which saves each call a turn of the loop.
  var knownTenant: String?
  /// Keeps key packages at the token API.
  var supplier: Task<Void, Never>?
  /// Erases used keys, and has the channels update theirs.
  private var upkeep: Task<Void, Never>?
  /// SHA-256 of the key that signs this agent's messages in all its channels, in hexadecimal: `Member.fingerprint` for others.
  public nonisolated let fingerprint: String

  /// Opens the agent's directory, or makes it. Nothing is sent before the first call, so the relay may be down.
  /// - Throws: `conflict` when another process uses the directory or another agent owns it, `bad_request` for an address or a
  ///   name that is none; `bad_credential`, `credential_expired`.
  public init(_ settings: AgentSettings) throws(AgentError) {
    CryptoLibrary.prepare()
    let settings = try settings.checked()
    self.settings = settings
    let store = try withStore { () throws(Fault) in
      if settings.directory.isEmpty { return try AgentStore() }
      return try AgentStore(directory: settings.directory, key: settings.stateKey)
    }
    self.store = store
    do throws(AgentError) {
      let key = try store.signatureKey(of: settings.identity)
      let link = try RelayLink(settings, store: store)
      let registry = try RegistryLink(settings, key, beside: link)
      signatureKey = key
      self.link = link
      self.registry = registry
      links = ClusterLinks(link, store)
      skills = SkillContext(settings.forCalls, key, store, links, on: link.loop)
      let tenant = settings.credential?.certificate.tenant
      knownTenant = tenant
      ownTenant = OwnTenant(certified: tenant, link.cluster)
      finder = SkillFinder(skills, links, registry)
      fingerprint = Member.fingerprint(of: key.publicKey)
      contact = try ContactLink.make(settings.contact, registry.peerID, link, store, key)
      // The watch's timer must not keep a dropped agent open.
      credentialWatch = CredentialWatch(settings, link.core.clusters) { [weak skills] in
        skills?.noteTrustChange()
      }
    } catch {
      store.end()
      throw error
    }
    observePolicies()
  }

  /// The address of the node that carries this agent's channels now; `quic://HOST:PORT` over QUIC.
  public nonisolated var currentRelay: String { link.address }

  /// Whether the relay is reached, and the last cause if it is not.
  public nonisolated var connection: ConnectionState { link.connection }

  /// Locates the relay if it is up, and logs a warning if it is not.
  /// - Throws: the mistake in the agent's settings that a server's answer proves.
  package func awaitRelay() async throws(AgentError) {
    do throws(AgentError) {
      _ = try await link.loop.ask(closed: .agentClosed) { [link] in link.cluster.locateIfUp($0) }
    } catch {
      throw settings.suggestingDev(error)
    }
  }

  /// Pins another agent's key as verified, for the channels that this one joins or adds it to from now on.
  /// A name has one trusted key: another fingerprint replaces it, with a warning.
  /// - Throws: `bad_request` for a fingerprint or a tenant that is none.
  public func trust(_ name: String, tenant: String, fingerprint: String) throws(AgentError) {
    if try given.trust(name, tenant: tenant, fingerprint: fingerprint) {
      Task { await recheckMembers() }
    }
    for hub in hubs { hub.recheckTrust() }
  }

  // MARK: channels

  /// Names of the channels that the directory has, those that have ended for this agent too.
  public func storedChannels() throws(AgentError) -> [String] {
    try withStore { () throws(Fault) in try store.names(.channel) }
  }

  /// A channel that this agent is in already; nil: it is in none of that name.
  public func open(_ name: String) async throws(AgentError) -> AgentChannel? {
    guard ChannelName(name) != nil, !name.utf8.contains(0) else { throw Agent.badName(name) }
    try settings.requireDirectory()
    while let known = channels[Array(name.utf8)] {
      if await !known.isClosed { return known }
      if channels[Array(name.utf8)] === known { channels[Array(name.utf8)] = nil }
    }
    if isClosed { throw AgentError.closed }
    guard let group = try ChannelGroup.load(name, store) else {
      guard let stored = try await links.storedName(behind: name) else { return nil }
      return try await open(stored)
    }
    return try await start(name, group)
  }

  private static func badName(_ name: String) -> AgentError {
    AgentError(
      .channelName, "bad_channel_name", name.debugDescription,
      remedy: "write org/namespace/service, at most 256 bytes and without control characters")
  }

  /// Opens a channel of this agent's own, or goes on with it. A channel that has ended for this agent comes back as it is: its
  /// calls say why.
  ///
  /// An agent that has lost its directory starts a channel over that it created under the same name. `replacing` also starts over
  /// one that another agent created, or that has ended here. The members of the old group are cut off.
  /// - Throws: `channel_taken`; `unreachable` when no token API answers, and what it refuses.
  public func create(
    _ name: String, replacing: Bool = false, timeout: Duration? = nil
  ) async throws(AgentError) -> AgentChannel {
    if let known = try await open(name), await known.fault == nil || !replacing { return known }
    // A line break comes with a pasted name, and would make a channel that nobody else finds.
    if name.utf8.contains(where: { $0 < 0x20 }) { throw Agent.badName(name) }
    return try await link.bounded(timeout, "creating \(name)") { () async throws(AgentError) in
      try await self.createNow(name, replacing: replacing)
    }
  }

  private func createNow(_ given: String, replacing: Bool) async throws(AgentError) -> AgentChannel
  {
    let name = try await links.resolve(given)
    if let peer = try links.link(of: name).peer {
      throw AgentError(
        .auth, "forbidden", "only agents of \(peer) create \(name)",
        remedy: "join it with an invitation")
    }
    let claim = try await link.api.claim(name, creator: settings.identity, replacing: replacing)
    if case .taken(let creator) = claim { throw AgentError.taken(name, by: creator) }
    let package = try makePackage()
    let group = try withMLS { () throws(MLSError) in
      try ChannelGroup(creating: name, package, requiresVerified: settings.requiresVerified)
    }
    group.mayReplace = replacing || claim == .granted
    let channel = try await begin(name, group)
    guard claim == .unrecorded, !replacing, link.api.hasKey else { return channel }
    // The token API has no record of a creator, so the log decides: now, or else before the channel's first message.
    do throws(AgentError) {
      try await within(AgentLimits.creatorCheck, "reading") { () async throws(AgentError) in
        try await channel.catchUp()
      }
    } catch {
      if error.kind == .transport { return channel }
      if error.code == "channel_taken" { try await channel.leave() }
      throw error
    }
    _ = try await link.api.claim(name, creator: settings.identity, replacing: true)
    return channel
  }

  /// Stores a new membership, and starts its channel. `changes` take effect with it. `stale` gives way even if it still runs.
  func begin(
    _ name: String, _ group: sending ChannelGroup, with changes: [AgentStore.Change] = [],
    replacing stale: AgentChannel? = nil
  ) async throws(AgentError) -> AgentChannel {
    while let known = channels[Array(name.utf8)] {
      // Another call was first.
      if known !== stale, await known.isRunning { return known }
      await known.close(timeout: AgentLimits.farewell)
      if channels[Array(name.utf8)] === known { channels[Array(name.utf8)] = nil }
    }
    if isClosed { throw AgentError.closed }
    try ChannelStore.begin(name, group, in: store, with: changes)
    return try await start(name, group)
  }

  /// - Precondition: no channel of this name is open. Two would use the same keys.
  private func start(
    _ name: String, _ group: sending ChannelGroup
  ) async throws(AgentError) -> AgentChannel {
    invariant(channels[Array(name.utf8)] == nil, "\(name) is open")
    if group.verifier == nil { group.adopt(try verifier(for: name)) }
    let channel = try AgentChannel(
      name, group, links.link(of: name), store, skills.policies, tellsReading: settings.tellsReading
    )
    channels[Array(name.utf8)] = channel
    await channel.begin()
    upkeep =
      upkeep
      ?? Task { [weak self] in
        repeat {
          try? await Task.sleep(for: AgentLimits.upkeepPause)
        } while await self?.keepUp() == true
      }
    return channel
  }

  nonisolated func verifier(for channel: String) throws(AgentError) -> MemberVerifier {
    MemberVerifier(
      roots: roots, credential: settings.credential, peer: try links.link(of: channel).peer,
      ownCluster: try links.ownName(), unixSeconds: Wall.seconds)
  }

  /// Has the open channels judge their members anew, after a change of `roots` or of the credential.
  func recheckMembers() async {
    for channel in channels.values { await channel.reviewMembers(as: settings.credential) }
    if !isClosed, supplier != nil, hasStalePackages { supplyPackages(after: .zero) }
  }

  /// Returns false once the agent is closed.
  private func keepUp() async -> Bool {
    let keyLife = settings.keyUpdateInterval.map { Interval.seconds($0.components.seconds) }
    for channel in channels.values where !isClosed { await channel.keepUp(keyLife: keyLife) }
    store.forgetOld()
    return !isClosed
  }

  /// Ends all channels here as `AgentChannel.close` does, gives up its calls and workers, and takes its skills out of the
  /// registry. The agent stays a member of each channel.
  /// - Returns: why posted messages were not sent; nil: all were.
  @discardableResult
  public func close(handled: Bool = true, timeout: Duration = .seconds(10)) async -> AgentError? {
    isClosed = true
    await drain(grace: .zero)
    for hub in exchange(&hubs, with: []) { await hub.close() }
    madeRouter?.close()
    let registry = registry
    if await registry.isRegistered {
      try? await within(AgentLimits.farewell, "unregistering") { () async throws(AgentError) in
        try await registry.unregister()
      }
    }
    await registry.close()
    supplier?.cancel()
    upkeep?.cancel()
    await contact?.close()
    let end = ContinuousClock.now + timeout
    var failure: AgentError?
    for channel in channels.values {
      let left = max(.zero, ContinuousClock.now.duration(to: end))
      let error = await channel.close(handled: handled, timeout: left)
      failure = failure ?? error
    }
    channels = [:]
    link.close()
    store.end()
    return failure
  }
}
