internal import Base
internal import ChannelMessages
internal import Codec
internal import FoundationEssentials
internal import Grpc
internal import Loop

/// An agent's way to its relay: calls of `posthouse.v1.ChannelService` with a JWT that is renewed in time.
final class RelayLink: Sendable {
  let api: TokenApi
  let loop: AgentLoop
  private let selector: any RelaySelector
  private let publishPatience: Interval?
  private let hasKey: Bool
  private let jwt = TokenKeeper()

  init(_ settings: AgentSettings) throws(AgentError) {
    let relays = try ServicePlace.list(settings.relays, "relay", pinned: settings.authority)
    let apis = try ServicePlace.list(settings.apis, "token API", pinned: settings.authority)
    let loop = try AgentLoop(settings)
    self.loop = loop
    publishPatience = relays.count > 1 ? AgentLimits.answer : nil
    hasKey = settings.apiKey != nil
    api = TokenApi(loop: loop, places: apis, key: settings.apiKey)
    if settings.nearest ?? (relays.count == 1) {
      let policy = RelayPolicy(
        relays: relays, apis: apis, trustsNetwork: settings.nearest == true, usesQuic: settings.quic
      )
      selector = RelayFinder(policy, authority: settings.authority, api: api, on: loop)
    } else {
      selector = OrderedRelays(relays, on: loop)
    }
  }

  var address: String { selector.address }
  var moves: Int { selector.moves }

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

  /// The JWT, renewed when less than a third of its life is left.
  private func credential() async throws(AgentError) -> [(String, String)] {
    guard hasKey else { return [] }
    return [("authorization", "Bearer \(try await jwt.token(api))")]
  }

  /// The relay refused the JWT: the next call gets a new one.
  func dropToken() async { await jwt.drop() }

  func read(_ request: ReadRequest) async throws(AgentError) -> CallFeed {
    let feed = try await begin("/posthouse.v1.ChannelService/Read")
    feed.send(request.framed())
    feed.halfClose()
    return feed
  }

  func publish() async throws(AgentError) -> CallFeed {
    try await begin("/posthouse.v1.ChannelService/Publish", patience: publishPatience)
  }

  /// Sends a request that changes nothing, and returns its answer. A request that a move cut short is repeated.
  func ask<Request: ProtoMessage, Response: ProtoMessage>(
    _ method: String, _ request: Request
  ) async throws(AgentError) -> Response {
    while true {
      let before = moves
      do throws(AgentError) {
        return try await askOnce(method, request)
      } catch {
        if error.kind != .transport || moves == before { throw error }
      }
    }
  }

  private func askOnce<Request: ProtoMessage, Response: ProtoMessage>(
    _ method: String, _ request: Request
  ) async throws(AgentError) -> Response {
    let feed = try await begin("/posthouse.v1.ChannelService/\(method)")
    feed.send(request.framed())
    feed.halfClose()
    defer { feed.cancel() }
    guard let bytes = try await feed.next()?.first, let answer = try? Response(decoding: bytes)
    else { throw AgentError(.transport, "internal", "an answer to \(method) that cannot be read") }
    return answer
  }

  private func begin(
    _ path: String, patience: Interval? = nil
  ) async throws(AgentError) -> CallFeed {
    let metadata = try await credential()
    let selection = selector.select()
    let feed = CallFeed(loop: loop, patience: patience, judge: selection.judge)
    feed.begin { selection.client().call(path, metadata: metadata, feed) }
    return feed
  }
}

/// Keeps one JWT; calls that want one at the same time share an exchange.
private actor TokenKeeper {
  private static let seconds = 3_600
  private var token = ""
  private var renewAt = ContinuousClock.now
  private var exchange: Task<Result<String, AgentError>, Never>?

  func drop() { token = "" }

  func token(_ api: TokenApi) async throws(AgentError) -> String {
    if !token.isEmpty, ContinuousClock.now < renewAt { return token }
    let running =
      exchange
      ?? Task { () -> Result<String, AgentError> in
        do throws(AgentError) {
          return .success(try await api.token(seconds: TokenKeeper.seconds).token)
        } catch {
          return .failure(error)
        }
      }
    exchange = running
    let result = await running.value
    exchange = nil
    token = try result.get()
    renewAt = ContinuousClock.now + .seconds(TokenKeeper.seconds * 2 / 3)
    return token
  }
}
