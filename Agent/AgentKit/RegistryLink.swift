internal import Base
internal import BaseCrypto
internal import Codec
internal import FoundationEssentials
internal import Grpc
package import Loop
internal import MLSCrypto
internal import P2P
package import RegistryMessages
internal import WellKnownMessages

internal import class Report.Lock

/// An agent at the registry of skills (`agentanycast.v1`): what it registered is kept alive by heartbeats. Each call is signed
/// with the agent's key, so that nobody else can speak for it.
package actor RegistryLink {
  /// Signs with the Ed25519 key that the peer id names.
  package typealias Signer = @Sendable ([UInt8]) throws(AgentError) -> [UInt8]
  /// Gives a tenant's JWT that is in date.
  package typealias TokenSource = @Sendable () async throws(AgentError) -> String

  private final class Connection: Sendable {
    let client: GrpcClient
    /// Set for an edge listener, which admits no call without a token.
    let admission: TokenSource?

    init(_ client: GrpcClient, admission: TokenSource?) {
      self.client = client
      self.admission = admission
    }
  }

  package nonisolated let peerID: String
  private let loop: AgentLoop
  /// Empty if the registry is off.
  private let clients: Lock<FollowingAddresses<Connection>>
  /// Knows the agent's present node; nil: the agent does not move.
  private let finder: RelayFinder?
  /// The token API has named the registry, so every node of its cluster has the same one.
  private let isLocated: Bool
  private var followedVersion = 0
  private let sign: Signer
  private var lastTime: Int64 = 0
  private var registered: AnycastRegisterSkillsRequest?
  private var token: TokenSource?
  private var registering = RegistryService.registerSkills
  private var life = 0.0
  private var heart: Task<Void, Never>?
  /// The attempts of `keepRegistering`.
  private var attempts: Task<Void, Never>?
  private var isClosed = false
  /// Whether the program has given the address, or the registry has ever answered.
  private(set) var isExpected: Bool

  init(_ settings: AgentSettings, _ key: SignatureKey, beside link: RelayLink) throws(AgentError) {
    let isLocated = settings.registry == settings.locatedRegistry
    let admission: @Sendable (ServicePlace) -> TokenSource? = { place in
      // The token goes only where the agent signs in anyway. A located registry has TLS only at an edge listener.
      let isEdge = link.apiAddresses.contains(place.address) || isLocated && place.isSecure
      guard isEdge, link.api.hasKey else { return nil }
      return { () async throws(AgentError) in try await link.token() }
    }
    try self.init(
      AgentSettings.addresses(settings.registry), ca: settings.pinnedCAs,
      peerID: PeerName.make(key.publicKey),
      isExpected: ![AgentSettings.localRegistry, settings.locatedRegistry].contains(
        settings.registry), isLocated: isLocated,
      finder: link.finder, admission: admission, on: link.loop
    ) { text throws(AgentError) in
      do throws(CryptoFault) {
        return try key.sign("", text)
      } catch {
        throw AgentError(.runtime, "internal", "the agent's key cannot sign")
      }
    }
  }

  /// `addresses`: `HOST:PORT` or URLs, all of one registry. `ca`: a PEM file in place of the system's authorities.
  package init(
    _ addresses: [String], ca: String?, peerID: String, on loop: EventLoop,
    sign: @escaping Signer
  ) throws(AgentError) {
    try self.init(
      addresses, ca: ca.map { .file($0) }, peerID: peerID, isExpected: true,
      on: AgentLoop(loop),
      sign: sign)
  }

  private init(
    _ addresses: [String], ca: PinnedCAs?, peerID: String, isExpected: Bool,
    isLocated: Bool = false, finder: RelayFinder? = nil,
    admission: @escaping @Sendable (ServicePlace) -> TokenSource? = { _ in nil },
    on loop: AgentLoop,
    sign: @escaping Signer
  ) throws(AgentError) {
    let texts = addresses.map(ServiceAddress.url(ofRegistry:))
    let isOff = addresses == [AgentSettings.noRegistry]
    let places = isOff ? [] : try ServicePlace.list(texts, "registry", pinned: ca)
    self.loop = loop
    self.sign = sign
    self.isExpected = isExpected
    self.peerID = peerID
    self.finder = finder
    self.isLocated = isLocated
    clients = Lock(
      FollowingAddresses(places) { [events = loop.events] place, count in
        let client = place.makeClient(on: events, of: count)
        client.closesWhenIdleFor = AgentLimits.registryIdle
        return Connection(client, admission: admission(place))
      })
  }

  // MARK: calls

  /// Sends a token with every call: registrations belong to its tenant, and discovery finds that tenant's private ones.
  /// Only for a registry of the token's own cluster, reached over a network that may see the token.
  package func actForTenant(privately isPrivate: Bool, token: @escaping TokenSource) {
    self.token = token
    registering = isPrivate ? RegistryService.registerPrivateSkills : RegistryService.registerSkills
  }

  package func register(_ request: AnycastRegisterSkillsRequest) async throws(AgentError) {
    attempts?.cancel()
    keepAlive(request, try await call(registering, request))
  }

  /// Tries until the registry accepts or refuses the request, or until the next registration, `unregister` or `close`.
  /// - Returns: the outcome of the first attempt. A refusal that comes after this race has ended goes to `onRefusal`.
  func keepRegistering(
    _ request: AnycastRegisterSkillsRequest, onRefusal: @escaping @Sendable (AgentError) -> Void
  ) -> Race<Void> {
    let first = Race<Void>()
    attempts?.cancel()
    attempts = Task { [weak self] in
      var pause = LookupLimits.registrationPauses.lowerBound
      while let error = await self?.attempt(request) {
        if error.kind != .transport, !first.isOpen { onRefusal(error) }
        first.end(.failure(error))
        guard error.kind == .transport, error != .registryOff else { return }
        try? await Task.sleep(for: pause * Double.random(in: 0.8...1))
        pause = min(pause * 2, LookupLimits.registrationPauses.upperBound)
      }
      first.end(.success(()))
    }
    return first
  }

  /// Returns nil if the request is registered, or no longer wanted.
  private func attempt(_ request: AnycastRegisterSkillsRequest) async -> AgentError? {
    if isClosed || Task.isCancelled { return nil }
    do throws(AgentError) {
      let answer: AnycastRegisterSkillsResponse = try await call(registering, request)
      if !Task.isCancelled { keepAlive(request, answer) }
      return nil
    } catch {
      return Task.isCancelled ? nil : error
    }
  }

  private func keepAlive(
    _ request: AnycastRegisterSkillsRequest, _ answer: AnycastRegisterSkillsResponse
  ) {
    registered = request
    noteLife(answer.expiresAt)
    if heart != nil { return }
    heart = Task { [weak self, life] in
      var pause = life
      while true {
        try? await Task.sleep(for: .seconds(pause * Double.random(in: 0.8...1)))
        guard !Task.isCancelled, let next = await self?.beat() else { return }
        pause = next
      }
    }
  }

  /// Without an effect when this link has registered nothing, unless `always`.
  package func unregister(always: Bool = false) async throws(AgentError) {
    attempts?.cancel()
    heart?.cancel()
    heart = nil
    if registered == nil, !always { return }
    registered = nil
    try await takeOut()
  }

  /// Returns the agents that have a skill.
  package func find(
    _ request: AnycastDiscoverBySkillRequest
  ) async throws(AgentError) -> [AnycastSkillRegistration] {
    let answer: AnycastDiscoverBySkillResponse = try await call(
      RegistryService.discoverBySkill, request)
    return answer.agents
  }

  package func close() {
    isClosed = true
    attempts?.cancel()
    heart?.cancel()
    disconnect()
  }

  /// Closes the connections. The next call, or the retry of an open one, connects again.
  package nonisolated func disconnect() {
    loop.post { [clients] in for one in clients.withLock({ $0.all }) { one.client.close() } }
  }

  // MARK: heartbeats

  private func noteLife(_ end: ProtoTimestamp?) {
    let seconds = end.map { Double($0.seconds) - Date().timeIntervalSince1970 } ?? 0
    let bounds = AgentLimits.heartbeatSeconds
    life = min(max(seconds / 3, bounds.lowerBound), bounds.upperBound)
  }

  /// Seconds until the next one; nil: nothing is to be kept alive.
  private func beat() async -> Double? {
    if registered == nil { return nil }
    do throws(AgentError) {
      let answer: AnycastHeartbeatResponse = try await call(
        RegistryService.heartbeat, AnycastHeartbeatRequest(peerID: peerID))
      noteLife(answer.expiresAt)
      return life
    } catch {
      // Another node, or one that has forgotten: it hears the whole again.
      if error.code == "not_found", registered != nil { await registerAgain() }
      return registered == nil ? nil : AgentLimits.heartbeatSeconds.lowerBound
    }
  }

  /// Repeats the registration, and then any change that the repetition may have overtaken.
  private func registerAgain() async {
    var sent: AnycastRegisterSkillsRequest?
    while let request = registered, request != sent {
      sent = request
      let answer: AnycastRegisterSkillsResponse? = try? await call(registering, request)
      if let answer { noteLife(answer.expiresAt) }
    }
    if registered == nil { try? await takeOut() }
  }

  private func takeOut() async throws(AgentError) {
    let _: AnycastUnregisterSkillsResponse = try await call(
      RegistryService.unregisterSkills, AnycastUnregisterSkillsRequest(peerID: peerID))
  }

  // MARK: the exchange

  private func call<Request: ProtoMessage, Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: Request
  ) async throws(AgentError) -> Response {
    if clients.withLock({ $0.all.isEmpty }) { throw .registryOff }
    let bytes = request.encoded()
    var tries = 0
    while true {
      tries += 1
      followAgent()
      let connection = clients.withLock { $0.pick(at: .now) }
      let bearer = try await credentials(for: connection)
      let wellness = Lock(true)
      let feed = CallFeed(loop: loop) { isWell in wellness.withLock { $0 = isWell } }
      let proof = try prove(method.path, bytes)
      feed.begin {
        connection.client.ask(
          method.path, framed(bytes), metadata: [("posthouse-proof", proof)] + bearer,
          timeout: .seconds(AgentLimits.registrySeconds), feed)
      }
      do throws(AgentError) {
        guard let answer = try await feed.next()?.first, let read = try? Response(decoding: answer)
        else { throw AgentError(.transport, "internal", "an answer that cannot be read") }
        clients.withLock { $0.note(connection, isWell: true, at: .now) }
        isExpected = true
        return read
      } catch {
        let isWell = wellness.withLock { $0 }
        clients.withLock { $0.note(connection, isWell: isWell, at: .now) }
        if isWell || tries > clients.withLock({ $0.all.count }) || Task.isCancelled { throw error }
      }
    }
  }

  private func credentials(for connection: Connection) async throws(AgentError) -> [(
    String, String
  )] {
    if let token { return RelayLink.metadata(bearing: try await token()) }
    guard let admission = try await connection.admission?() else { return [] }
    return [("posthouse-admission", "Bearer \(admission)")]
  }

  /// Prefers the registry of the agent's present node. One that the program has given may be another cluster's, and stays.
  private func followAgent() {
    guard let finder else { return }
    if isLocated { loop.post { finder.beginSearch() } }
    let (place, version) = finder.registry
    guard exchange(&followedVersion, with: version) != version, let place,
      let old = clients.withLock({ [isLocated] in $0.follow(place, mayAdd: isLocated) })
    else { return }
    loop.post { old.client.close() }
  }

  /// `Node/RegistryHost/PeerProofs.swift` says what is signed. Each time is later than the one before.
  private func prove(_ path: String, _ request: [UInt8]) throws(AgentError) -> String {
    lastTime = max(lastTime + 1, Int64(Date().timeIntervalSince1970 * 1_000_000) * 1_000)
    let digest = Text.hex(ChannelEngine.suite.hash(request))
    let text = "posthouse registry 1\n\(path)\n\(peerID)\n\(lastTime)\n\(digest)\n"
    return "\(lastTime).\(Text.hex(try sign(Array(text.utf8))))"
  }
}

extension AgentError {
  static let registryOff = AgentError(
    .transport, "unavailable", "the registry is off",
    remedy: "set POSTHOUSE_REGISTRY, or ask the relay's operator to set registry.listen")
}

/// libp2p's name for an Ed25519 key.
enum PeerName {
  static func make(_ key: [UInt8]) -> String { PeerID(PeerKey(ed25519: key)).description }
}
