internal import AgentStore
internal import Base
internal import BaseCrypto
internal import MLS
internal import MLSCrypto

/// An agent: a name, its keys, and its channels at a relay. Everything it needs after a restart is in its directory.
///
/// Calls that wait take a `timeout`, which bounds the whole call: it then throws `timeout`. Names of channels are
/// `org/namespace/service`, at most 256 bytes; another one throws `bad_channel_name`.
public actor Agent {
  public nonisolated let settings: AgentSettings
  let link: RelayLink
  let registry: RegistryLink
  /// Where others ask for this agent.
  let contact: ContactLink?
  private let store: AgentStore
  private let signatureKey: SignatureKey
  private var channels: [String: AgentChannel] = [:]
  /// Keeps key packages at the token API.
  var supplier: Task<Void, Never>?

  /// Opens the agent's directory, or makes it. Nothing is sent before a channel is opened.
  /// - Throws: `conflict` when another process uses the directory or another agent owns it, `bad_request` for an address or a
  ///   name that is none.
  public init(_ settings: AgentSettings) throws(AgentError) {
    self.settings = settings
    guard !settings.identity.isEmpty, settings.identity.utf8.count <= MLSLimits.credentialBytes
    else { throw AgentError(.runtime, "bad_request", "an agent needs a name") }
    let store = try withStore { () throws(Fault) in
      try AgentStore(directory: settings.directory, key: settings.stateKey)
    }
    self.store = store
    do throws(AgentError) {
      let key = try Agent.loadKey(store, settings.identity)
      let link = try RelayLink(settings)
      let registry = try RegistryLink(settings, key, on: link.loop)
      (signatureKey, self.link, self.registry) = (key, link, registry)
      contact = try ContactLink.make(settings.contact, registry.peerID, link, store, key)
    } catch {
      store.end()
      throw error
    }
  }

  private static func loadKey(
    _ store: AgentStore, _ identity: String
  ) throws(AgentError) -> SignatureKey {
    let names = try withStore { () throws(Fault) in try store.names(.identity) }
    if let other = names.first, other != identity {
      throw AgentError(
        .runtime, "conflict", "\(store.directory) belongs to agent \(other)",
        remedy: "give each agent a directory of its own")
    }
    let kept = try withStore { () throws(Fault) in try store.value(.identity, identity) }
    let key: SignatureKey
    do throws(CryptoFault) {
      key =
        if let kept { try SignatureKey(ChannelEngine.suite, kept) } else {
          try SignatureKey.generate(ChannelEngine.suite)
        }
    } catch {
      throw AgentError(.mls, "mls", "the agent's key cannot be used")
    }
    if kept == nil {
      try withStore { () throws(Fault) in try store.write([.put(.identity, identity, key.secret)]) }
    }
    return key
  }

  /// The address of the node that carries this agent's channels now; `quic://HOST:PORT` over QUIC.
  public nonisolated var currentRelay: String { link.address }

  // MARK: channels

  /// Opens a channel of this agent's own, or goes on with it. A channel that has ended for this agent comes back as it is: its
  /// calls say why.
  /// - Throws: `unreachable` when no token API answers, and what it refuses.
  public func create(
    _ name: String, timeout: Duration? = nil
  ) async throws(AgentError) -> AgentChannel {
    if let known = try await open(name) { return known }
    let api = link.api
    try await within(timeout, "creating \(name)") { () async throws(AgentError) in
      try await api.register(name)
    }
    if let known = try await open(name) { return known }
    let package = try makePackage()
    let policy = policy
    return try await begin(
      name,
      try withMLS { () throws(MLSError) in
        try ChannelEngine(creating: name, package, policy: policy)
      })
  }

  /// A channel that this agent is in already; nil: it is in none of that name.
  public func open(_ name: String) async throws(AgentError) -> AgentChannel? {
    guard ChannelName(name) != nil else {
      throw AgentError(
        .channelName, "bad_channel_name", "'\(name)'", remedy: "write org/namespace/service")
    }
    if let known = channels[name], await !known.isClosed { return known }
    guard let engine = try ChannelNotes.engine(name, store, policy) else { return nil }
    return try await begin(name, engine, isNew: false)
  }

  /// Joins with an invitation, or goes on when this agent is in already. `timeout` bounds the whole call: the agent
  /// that made the invitation must run to let this one in.
  /// - Throws: `join_timeout` when nobody did in time; the next call goes on with the same request.
  public func join(
    _ name: String, token: String, timeout: Duration = .seconds(60)
  ) async throws(AgentError) -> AgentChannel {
    let known = try await open(name)
    let ending = await known?.fault
    if let known, ending == nil { return known }
    do throws(AgentError) {
      return try await within(timeout, "joining") { () async throws(AgentError) in
        try await self.joinNow(name, token)
      }
    } catch {
      if error.code == "timeout" {
        throw AgentError(
          .transport, "join_timeout", "nobody let this agent into \(name) in time",
          remedy: "the agent that made the invitation must be running")
      }
      // The invitation of the time before says less than how that ended.
      if let ending, error.kind != .transport { throw ending }
      throw error
    }
  }

  private func joinNow(_ name: String, _ token: String) async throws(AgentError) -> AgentChannel {
    let request = try await askToJoin(name, token)
    while true {
      let state = try await link.api.joinState(request)
      if state.status == "completed", let text = state.welcome, !text.isEmpty {
        guard let bytes = StandardBase64.decode(text) else {
          throw AgentError(.mls, "mls", "the Welcome cannot be read")
        }
        return try await join(name, welcome: bytes)
      }
      if Task.isCancelled { throw AgentError.cancelled }
      try? await Task.sleep(for: .milliseconds(300))
    }
  }

  /// The number of the join request: of an earlier run that ended before it was let in, or a new one.
  private func askToJoin(_ name: String, _ token: String) async throws(AgentError) -> String {
    let row = "join " + name
    if let kept = try withStore({ () throws(Fault) in try store.value(.pending, row) }) {
      let request = String(decoding: kept.readable(0..<kept.count), as: UTF8.self)
      do throws(AgentError) {
        if try await link.api.joinState(request).status != "expired" { return request }
      } catch {
        if error.kind == .transport { throw error }
      }
    }
    let package = try makeKeyPackage()
    let request = try await link.api.join(
      name, token, package: package, identity: settings.identity
    ).requestId
    try withStore { () throws(Fault) in
      try store.write([.put(.pending, row, Secret(Array(request.utf8)))])
    }
    return request
  }

  /// A new channel goes to the disk first; `changes` take effect with it.
  private func begin(
    _ name: String, _ engine: sending ChannelEngine, isNew: Bool = true,
    with changes: [AgentStore.Change] = []
  ) async throws(AgentError) -> AgentChannel {
    if let known = channels[name], await !known.isClosed {
      // Another call was first.
      if await known.fault == nil { return known }
      await known.close()
    }
    if isNew {
      let state = ChannelNotes.put(engine, name)
      try withStore { () throws(Fault) in
        try store.write(ChannelNotes.reset(name) + changes + state)
      }
      engine.receiveKept(synced: true)
    }
    let channel = try AgentChannel(
      name, engine, link, store, tellsReading: settings.tellsReading)
    channels[name] = channel
    await channel.begin()
    return channel
  }

  /// An offer to be added to one channel, for an agent that adds this one by hand. Its private keys are kept until `join`; it
  /// is good for 84 days.
  public func makeKeyPackage() throws(AgentError) -> [UInt8] {
    let made = try makePackage()
    let row = KeptPackage(made)
    try keep([row])
    return row.message
  }

  func keep(_ packages: [KeptPackage]) throws(AgentError) {
    try withStore { () throws(Fault) in
      try store.write(packages.map { .put(.keyPackage, $0.name, $0.encoded) })
    }
  }

  func dropOldPackages() throws(AgentError) {
    try withStore { () throws(Fault) in
      var old: [AgentStore.Change] = []
      for name in try store.names(.keyPackage) {
        if let row = try store.value(.keyPackage, name), KeptPackage.isOver(row) {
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

  /// Joins with the Welcome that came for one of this agent's key packages.
  /// - Throws: `mls` when the bytes are no Welcome, or one for somebody else.
  public func join(_ name: String, welcome bytes: [UInt8]) async throws(AgentError) -> AgentChannel
  {
    if let known = try await open(name), await known.fault == nil { return known }
    guard let welcome = (try? MLSMessage(decoding: bytes))?.welcome else {
      throw AgentError(.mls, "mls", "the bytes are no Welcome")
    }
    for receiver in welcome.receivers {
      let row = KeptPackage.name(receiver)
      let kept = try withStore { () throws(Fault) in try store.value(.keyPackage, row) }
      guard let kept, let package = KeptPackage.open(kept, signatureKey) else { continue }
      let policy = policy
      // The package's keys go with the same write: nobody can use this Welcome again.
      return try await begin(
        name,
        try withMLS { () throws(MLSError) in
          try ChannelEngine(joining: welcome, package, policy: policy)
        }, with: [.delete(.keyPackage, row), .delete(.pending, "join " + name)])
    }
    throw AgentError(
      .mls, "mls", "the Welcome is for none of this agent's key packages",
      remedy: "make a key package, and have it added")
  }

  func makePackage() throws(AgentError) -> KeyPackageSecrets {
    let now = Wall.seconds
    let (key, identity) = (signatureKey, Array(settings.identity.utf8))
    return try withMLS { () throws(MLSError) in
      try KeyPackageSecrets(
        key, credential: .basic(identity: identity), notBefore: now - 3_600,
        notAfter: now + 84 * 86_400,
        capabilities: Capabilities(extensions: [SealedSignal.capability]))
    }
  }

  private var policy: MembersPolicy {
    // Skytale's agents read handshakes in the clear only.
    MembersPolicy(now: Wall.seconds, sendsPublicHandshakes: true)
  }

  /// Ends all channels here, and takes this agent's skills out of the registry; the agent stays a member of each channel.
  public func close() async {
    let registry = registry
    try? await within(AgentLimits.farewell, "unregistering") { () async throws(AgentError) in
      try await registry.unregister()
    }
    await registry.close()
    supplier?.cancel()
    await contact?.close()
    for channel in channels.values { await channel.close() }
    channels = [:]
    link.close()
    store.end()
  }
}
