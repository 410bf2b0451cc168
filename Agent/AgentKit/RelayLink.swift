internal import Base
internal import ChannelMessages
internal import Codec
internal import Grpc
internal import Loop

/// An agent's way to its relay: calls of `posthouse.v1.ChannelService` with a JWT that is renewed in time.
final class RelayLink: Sendable {
  let api: TokenApi
  let loop: AgentLoop
  let monitor: ConnectionMonitor
  private let selector: any RelaySelector
  private let publishTimeout: Interval?
  /// The cluster at which the agent is a guest; nil: the link is to its own.
  let peer: String?
  /// The number of different relays that the program named; nil for a guest.
  let namedCount: Int?
  /// The addresses of the token API that the program named, without their paths.
  let apiAddresses: Set<String>

  init(_ settings: AgentSettings) throws(AgentError) {
    let relays = try ServicePlace.list(settings.relays, "relay", pinned: settings.pinnedCAs)
    let apis = try ServicePlace.list(settings.apis, "token API", pinned: settings.pinnedCAs)
    let loop = try AgentLoop(settings)
    self.loop = loop
    publishTimeout = relays.count > 1 ? AgentLimits.answer : nil
    peer = nil
    namedCount = Set(relays.map(\.address)).count
    apiAddresses = Set(apis.map(\.address))
    api = TokenApi(loop: loop, places: apis, SignIn(settings))
    let monitor = ConnectionMonitor(log: settings.logOrStandardError)
    if settings.nearest != false {
      let policy = RelayPolicy(
        relays: relays, apis: apis, trustsNetwork: settings.nearest == true, usesQuic: settings.quic
      )
      selector = RelayFinder(
        policy, ca: settings.pinnedCAs, api: api, on: loop, warn: monitor.warn)
    } else {
      selector = OrderedRelays(relays, on: loop)
    }
    self.monitor = monitor
    api.observer = { monitor.receiveApiResult($0) }
  }

  /// A link to a peer cluster, on the loop of the agent's own link.
  init(guestAt cluster: String, _ signIn: SignIn, _ settings: AgentSettings, beside home: RelayLink)
  {
    peer = cluster
    loop = AgentLoop(home.loop.events)
    publishTimeout = AgentLimits.answer
    namedCount = nil
    apiAddresses = []
    api = TokenApi(loop: loop, places: [], signIn)
    selector = PeerRelays(cluster, usesQuic: settings.quic, on: loop)
    monitor = ConnectionMonitor(log: settings.logOrStandardError)
    api.observer = { [monitor] in monitor.receiveApiResult($0) }
  }

  var address: String { selector.address }
  var moves: Int { selector.moves }

  /// nil: the agent stays at its named addresses, or is a guest.
  var finder: RelayFinder? { selector as? RelayFinder }

  var connection: ConnectionState { monitor.state(at: address) }

  /// Adds the address and the last cause to a timeout; other errors stay as they are.
  func explain(_ error: AgentError) -> AgentError {
    guard error.code == "timeout" || error.code == "join_timeout" else { return error }
    var explained = error
    let state = connection
    explained.text += "; " + state.description
    if let cause = state.error {
      explained.remedy = cause.remedy.isEmpty ? error.remedy : cause.remedy
    }
    return explained
  }

  /// Runs the work for at most so long; a timeout says why.
  func bounded<T: Sendable>(
    _ timeout: Duration?, _ what: String,
    _ work: @escaping @Sendable () async throws(AgentError) -> T
  ) async throws(AgentError) -> T {
    do throws(AgentError) {
      return try await within(timeout, what, work)
    } catch {
      throw explain(error)
    }
  }

  /// Notes a failed call of a channel. Returns the error with the address that it comes from.
  func noteFailure(_ error: AgentError) async -> AgentError {
    if error.kind == .auth { await api.doubtToken() }
    var named = error
    // The token API's errors name its own address.
    if error.kind == .transport, error.code != "unreachable" {
      named.text = "\(address): \(error.text)"
      if named.remedy.isEmpty {
        named.remedy =
          error.isWrongAddress || [.tlsFailed, .tlsAlert, .noSharedProtocol].contains(error.reason)
          ? "check that a relay's gRPC port is at this address, and whether it uses https"
          : AgentError.remedy(.unreachable)
      }
    }
    monitor.receiveFailure(named)
    return named
  }

  /// Waits for half to all of the pause before a retry, or until the agent has moved since the failed call began.
  func rest(_ pause: Duration, begunAt moves: Int) async {
    let end = ContinuousClock.now + pause * Double.random(in: 0.5...1)
    while moves == self.moves, ContinuousClock.now < end, !Task.isCancelled {
      try? await Task.sleep(until: min(end, .now + AgentLimits.moveCheck), clock: .continuous)
    }
  }

  func close() {
    loop.close { [selector, api] in
      api.close()
      selector.close()
    }
  }

  func token() async throws(AgentError) -> String { try await api.token() }

  /// The tenant that the JWT names.
  func tenant() async throws(AgentError) -> String { try RelayClaims(of: await token()).org }

  /// A channel's name as this link's cluster knows it.
  func localName(_ channel: String) -> String {
    peer == nil ? channel : QualifiedName(channel)?.name ?? channel
  }

  /// - Precondition: `credential` has succeeded.
  func select() -> RelaySelection { selector.select() }

  /// Returns the token for a call; nil: the agent has no key.
  func credential() async throws(AgentError) -> String? {
    guard api.hasKey else { return nil }
    let token = try await token()
    if let site = api.site, let relays = selector as? PeerRelays {
      try await relays.locate(site, by: api)
    }
    return token
  }

  static func metadata(bearing token: String?) -> [(String, String)] {
    token.map { [("authorization", "Bearer \($0)")] } ?? []
  }

  func read(_ request: ReadRequest) async throws(AgentError) -> CallFeed {
    let feed = try await begin("/posthouse.v1.ChannelService/Read")
    feed.send(request.framed())
    feed.halfClose()
    return feed
  }

  func publish() async throws(AgentError) -> CallFeed {
    try await begin("/posthouse.v1.ChannelService/Publish", timeout: publishTimeout)
  }

  /// Sends a request that may be repeated, and returns its answer. A request that a move cut short is repeated.
  func ask<Request: ProtoMessage, Response: ProtoMessage>(
    _ method: String, _ request: Request
  ) async throws(AgentError) -> Response {
    while true {
      let before = moves
      do throws(AgentError) {
        return try await answer(
          to: request, on: begin("/posthouse.v1.ChannelService/\(method)"), of: method)
      } catch {
        if error.kind != .transport || moves == before { throw error }
      }
    }
  }

  /// Sends one request of a method that older nodes lack. The agent does not leave a node for lacking it.
  func askOptional<Request: ProtoMessage, Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: Request, metadata: [(String, String)]
  ) async throws(AgentError) -> Response {
    let feed = try await begin(
      method.path, timeout: publishTimeout, isOptional: true, metadata: metadata)
    return try await answer(to: request, on: feed, of: method.path)
  }

  private func answer<Request: ProtoMessage, Response: ProtoMessage>(
    to request: Request, on feed: CallFeed, of method: String
  ) async throws(AgentError) -> Response {
    feed.send(request.framed())
    feed.halfClose()
    defer { feed.cancel() }
    guard let bytes = try await feed.next()?.first, let answer = try? Response(decoding: bytes)
    else { throw AgentError(.transport, "internal", "an answer to \(method) that cannot be read") }
    return answer
  }

  private func begin(
    _ path: String, timeout: Interval? = nil, isOptional: Bool = false,
    metadata further: [(String, String)] = []
  ) async throws(AgentError) -> CallFeed {
    if !isOptional { monitor.receiveAttempt() }
    let metadata = Self.metadata(bearing: try await credential()) + further
    let selection = selector.select()
    let feed = CallFeed(
      loop: loop, timeout: timeout, isOptional: isOptional, judge: selection.judge)
    feed.begin { selection.client(.shared).call(path, metadata: metadata, feed) }
    return feed
  }
}
