internal import AgentHost
internal import Base
internal import ChannelMessages
internal import Codec

/// The core of one agent on its loop. It closes when nothing holds it any more: no agent, channel or call.
final class HostedCore: Sendable {
  let loop: AgentLoop
  let network: AgentNetwork
  let clusters: Clusters

  init(_ settings: AgentSettings, store: (any HostStore)?) throws(AgentError) {
    let addresses = settings.relays + settings.apis + [settings.registry]
    loop = try AgentLoop(sharedBy: addresses.joined(separator: " "))
    network = AgentNetwork(loop.events)
    clusters = try Clusters(
      settings.forAccess(on: loop), loop: loop, network: network, store: store)
  }

  deinit { close() }

  func close() { loop.close { [clusters] in clusters.close() } }
}

/// A `ClusterLink` for tasks, with the calls of `posthouse.v1.ChannelService`.
final class RelayLink: Sendable {
  let core: HostedCore
  let cluster: ClusterLink
  let api: TokenApi

  /// Makes the link to the agent's own cluster.
  convenience init(_ settings: AgentSettings, store: (any HostStore)? = nil) throws(AgentError) {
    let core = try HostedCore(settings, store: store)
    self.init(core.clusters.home, of: core)
  }

  init(_ cluster: ClusterLink, of core: HostedCore) {
    self.core = core
    self.cluster = cluster
    api = TokenApi(cluster.api, on: core.loop)
  }

  var loop: AgentLoop { core.loop }
  var monitor: ConnectionMonitor { cluster.monitor }
  /// The cluster at which the agent is a guest; nil: the link is to its own.
  var peer: String? { cluster.peer }
  var connection: ConnectionState { monitor.connection }
  var address: String { connection.address }
  var moves: Int { monitor.moves }

  func explain(_ error: AgentError) -> AgentError { monitor.explain(error) }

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
    if error == CallFeed.renewal.error { return error }
    try? await loop.ask { [cluster] done in
      cluster.noteFailure(error)
      return cluster.loop.soon { done(.success(())) }
    }
    return monitor.addressed(error)
  }

  /// Waits for half to all of the pause before a retry, or until the agent has moved since the failed call began.
  func rest(_ pause: Duration, begunAt moves: Int) async {
    let end = ContinuousClock.now + pause * Double.random(in: 0.5...1)
    while moves == self.moves, ContinuousClock.now < end, !Task.isCancelled {
      try? await Task.sleep(until: min(end, .now + AgentLimits.moveCheck), clock: .continuous)
    }
  }

  /// Closes the links to all clusters.
  func close() { core.close() }

  func token() async throws(AgentError) -> String { try await api.token() }

  /// The tenant that the JWT names.
  func tenant() async throws(AgentError) -> String {
    try await loop.ask { [cluster] in cluster.api.tenant($0) }
  }

  /// A channel's name as this link's cluster knows it.
  func localName(_ channel: String) -> String {
    peer == nil ? channel : QualifiedName(channel)?.name ?? channel
  }

  func read(_ request: ReadRequest) async throws(AgentError) -> CallFeed {
    let feed = try await begin("/posthouse.v1.ChannelService/Read", of: request.channel)
    if request.follow { feed.endAtRenewal() }
    feed.send(request.framed())
    feed.halfClose()
    return feed
  }

  func publish(to channel: String) async throws(AgentError) -> CallFeed {
    try await begin("/posthouse.v1.ChannelService/Publish", of: channel, isAnswered: true)
  }

  /// Sends a request that may be repeated, and returns its answer. A request that a move cut short is repeated.
  func ask<Request: ProtoMessage, Response: ProtoMessage>(
    _ method: String, _ request: Request, about channel: String
  ) async throws(AgentError) -> Response {
    while true {
      let before = moves
      do throws(AgentError) {
        return try await answer(
          to: request, on: begin("/posthouse.v1.ChannelService/\(method)", of: channel), of: method)
      } catch {
        if error.kind != .transport || moves == before { throw error }
      }
    }
  }

  /// Sends one request of a method that older nodes lack. The agent does not leave a node for lacking it.
  func askOptional<Request: ProtoMessage, Response: ProtoMessage>(
    _ method: MethodDescriptor, _ request: Request
  ) async throws(AgentError) -> Response {
    try await loop.ask { [cluster] in cluster.ask(method.path, request.framed(), metadata: [], $0) }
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

  /// `isAnswered`: each request has an answer, so a node that gives none has failed.
  private func begin(_ path: String, of channel: String, isAnswered: Bool = false)
    async throws(AgentError) -> CallFeed
  {
    monitor.receiveAttempt()
    let node = try await loop.ask { [cluster] in cluster.reachNode(ofChannel: channel, $0) }
    return CallFeed(path, of: channel, in: cluster, at: node, isAnswered: isAnswered, on: loop)
  }
}
