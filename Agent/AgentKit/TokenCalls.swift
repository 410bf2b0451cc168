internal import AgentStore
internal import Base
internal import Http
internal import Loop

internal import class Report.Lock

/// Carries calls of the token API: chooses the address, repeats what may be repeated, and keeps the last failure.
final class TokenCalls: Sendable {
  let signIn: SignIn
  let keeper = TokenKeeper()
  private let loop: AgentLoop
  private let state: Lock<State>

  private struct State {
    var addresses: FollowingAddresses<ApiConnections>
    /// The source of a guest's named addresses.
    var site: PeerSite?
    var lastFailure: AgentError?
    var observer: (@Sendable (AgentError?) -> Void)?
    var hasAnswered = false
    var isClosed = false
  }

  /// - Precondition: there is a place, or each proof of `signIn` names a site.
  init(loop: AgentLoop, places: [ServicePlace], _ signIn: SignIn) {
    self.loop = loop
    self.signIn = signIn
    state = Lock(State(addresses: Self.addresses(places, on: loop.events)))
  }

  private static func addresses(_ places: [ServicePlace], on loop: EventLoop) -> FollowingAddresses<
    ApiConnections
  > {
    FollowingAddresses(places) { ApiConnections($0, of: $1, on: loop) }
  }

  var isClosed: Bool { state.withLock { $0.isClosed } }
  var site: PeerSite? { state.withLock { $0.site } }
  var lastFailure: AgentError? { state.withLock { $0.lastFailure } }
  var observer: (@Sendable (AgentError?) -> Void)? {
    get { state.withLock { $0.observer } }
    set { state.withLock { $0.observer = newValue } }
  }

  /// Calls under way and later ones throw `closed`. On the loop.
  func close() {
    state.withLock { $0.isClosed = true }
    for address in state.withLock({ $0.addresses.all }) { address.close() }
  }

  /// Prefers the token API of the agent's present node.
  func follow(_ place: ServicePlace) {
    if let old = state.withLock({ $0.addresses.follow(place) }) { retire(old) }
  }

  /// Takes the addresses of a peer.
  func move(to site: PeerSite) throws(AgentError) {
    if self.site == site { return }
    let places = try ServicePlace.list(site.urls, "token API", pinned: site.ca)
    state.withLock { state in
      state.site = site
      state.addresses.all.forEach(retire)
      state.addresses = Self.addresses(places, on: loop.events)
    }
  }

  /// Calls under way get their time: a join cannot be repeated.
  private func retire(_ old: ApiConnections) {
    loop.events.post { [events = loop.events] in
      events.schedule(after: .seconds(AgentLimits.apiSeconds)) { old.close() }
    }
  }

  private func bearer(for call: TokenCall) async throws(AgentError) -> String? {
    if let own = call.bearer { return own.isEmpty ? nil : own }
    return switch signIn {
    case .anonymous: nil
    case .apiKey(let key): key
    case .exchange: try await keeper.token(self)
    }
  }

  /// Makes the call, and repeats it for `AgentLimits.apiTimeout` while no node answers or the key's budget is used.
  /// - Throws: the refusal or the last failure; `cancelled`; `closed`.
  func ask<Answer: Decodable>(_ call: TokenCall) async throws(AgentError) -> Answer {
    // The time that a call spends parked is not part of its retry period.
    var end = call.waits ? nil : ContinuousClock.now + AgentLimits.apiTimeout
    var failures = 0
    var limits = 0
    var mistaken: Set<String> = []
    var mayRenew = signIn.isExchange && call.bearer == nil
    while true {
      let bearer = try await bearer(for: call)
      let address = state.withLock { $0.addresses.pick(at: .now) }
      let result = try await attempt(call, bearer, at: address)
      let outcome: TokenCall.Outcome<Answer> = call.outcome(of: result, from: address.name)
      let pause: Duration
      let failure: AgentError
      switch outcome {
      case .answered(let answer):
        note(nil, at: address, isWell: true)
        return answer
      case .refused(let error):
        note(nil, at: address, isWell: true)
        // An exchanged token may expire on its way, and another rule may follow one that is removed.
        guard ["unauthorized", "key_revoked"].contains(error.code), exchange(&mayRenew, with: false)
        else { throw error }
        await keeper.drop(bearer)
        continue
      case .failed(let error):
        note(error, at: address, isWell: false)
        throw error
      case .unavailable(var error):
        if isUnproven, case .failure = result {
          try await diagnose(error, at: address, &mistaken)
          error.remedy += Self.addressAdvice
        }
        note(error, at: address, isWell: false)
        failures += 1
        failure = error
        pause = min(.milliseconds(200 * failures), AgentLimits.apiPause)
      case .limited(let error, let seconds):
        note(error, at: address, isWell: true)
        limits += 1
        failure = error
        pause = TokenCall.backoff(limits, retryAfter: seconds, jitter: .random(in: 0...1))
      }
      let now = ContinuousClock.now
      let last = end ?? now + AgentLimits.apiTimeout
      if now >= last { throw failure }
      end = last
      try await Self.sleep(until: min(now + pause, last))
    }
  }

  // MARK: the first contact

  private static let addressAdvice = ", and the host name and port in url or POSTHOUSE_URL"

  /// Whether no address that the program named has answered yet. After an answer the settings are known to be right, and any
  /// failure is an outage.
  private var isUnproven: Bool { state.withLock { !$0.hasAnswered && $0.site == nil } }

  /// Adds the address to `mistaken` if it has an `AddressMistake`, and throws once all addresses have one.
  private func diagnose(
    _ failure: AgentError, at address: ApiConnections, _ mistaken: inout Set<String>
  ) async throws(AgentError) {
    var found = AddressMistake(failure)
    if AddressMistake.suspectsScheme(failure, isSecure: address.place.isSecure) {
      found = await tryOtherScheme(at: address.place) ?? found
    }
    guard let found, isUnproven else { return }
    mistaken.insert(address.place.address)
    let all = state.withLock { $0.addresses.all }
    guard all.allSatisfy({ mistaken.contains($0.place.address) }) else { return }
    let error = found.concluding(failure)
    state.withLock { $0.lastFailure = error }
    throw error
  }

  /// Makes one request without a credential. The agent never goes on with the other scheme.
  private func tryOtherScheme(at place: ServicePlace) async -> AddressMistake? {
    guard let other = place.withOtherScheme else { return nil }
    let client = HttpClient(loop: loop.events, place: other)
    let race = Race<Result<HttpAnswer, HttpFailure>>()
    let seconds = TokenApiLimits.schemeProbeSeconds
    loop.post {
      client.call("GET", "/livez", headers: [], body: [], timeout: .seconds(seconds)) {
        race.end(.success($0))
      }
    }
    defer { loop.events.post { client.close() } }
    let result = try? await race.result(within: .seconds(seconds), "probing")
    return result.flatMap { AddressMistake(otherScheme: $0, isSecure: place.isSecure) }
  }

  /// Reports a connection that stays silent, as behind a firewall that drops packets, before its call times out. On the loop.
  private func watchSilence(of client: HttpClient) {
    guard isUnproven else { return }
    loop.events.schedule(after: .seconds(TokenApiLimits.silenceSeconds)) { [weak self] in
      guard let self, isUnproven, !isClosed, lastFailure == nil, var error = client.silence else {
        return
      }
      error.remedy += Self.addressAdvice
      state.withLock { $0.lastFailure = error }
      observer?(error)
    }
  }

  // MARK: attempts

  /// - Throws: `cancelled`.
  static func sleep(until end: ContinuousClock.Instant) async throws(AgentError) {
    try? await Task.sleep(until: end)
    if Task.isCancelled { throw .cancelled }
  }

  private func note(_ failure: AgentError?, at address: ApiConnections, isWell: Bool) {
    let observer = state.withLock { state in
      state.addresses.note(address, isWell: isWell, at: .now)
      if isWell { state.hasAnswered = true }
      let isNews = failure != nil || state.lastFailure != nil
      state.lastFailure = failure
      return isNews ? state.observer : nil
    }
    observer?(failure)
  }

  /// One request and its answer. Cancelling the task resets the stream.
  /// - Throws: `cancelled`, `closed`.
  private func attempt(
    _ call: TokenCall, _ bearer: String?, at address: ApiConnections
  ) async throws(AgentError) -> Result<HttpAnswer, HttpFailure> {
    if Task.isCancelled { throw .cancelled }
    AgentStep.pass(.tell("\(call.method) \(call.path)"))
    let parked = call.waits ? address.reserveParked() : nil
    defer { if let parked { address.releaseParked(parked) } }
    let race = Race<Result<HttpAnswer, HttpFailure>>()
    let stream = begin(call, bearer, on: parked ?? address.first, isParked: parked != nil, race)
    do throws(AgentError) {
      let result = try await race.result(within: nil, call.path)
      if case .failure = result, state.withLock({ $0.isClosed }) { throw AgentError.closed }
      return result
    } catch {
      loop.post { stream.cancel?() }
      throw error
    }
  }

  /// Touched on the loop only.
  private final class Stream: @unchecked Sendable {
    var cancel: (() -> Void)?
  }

  private func begin(
    _ call: TokenCall, _ bearer: String?, on client: HttpClient, isParked: Bool,
    _ race: Race<Result<HttpAnswer, HttpFailure>>
  ) -> Stream {
    let headers = bearer.map { [("authorization", "Bearer \($0)")] } ?? []
    let isAlone = state.withLock { $0.addresses.all.count == 1 }
    let wait = isParked ? TokenApiLimits.waitSeconds : 0
    let timeout = Interval.seconds(
      wait + (isAlone ? AgentLimits.apiSeconds : AgentLimits.apiSecondsOfMany))
    let path = call.path + (isParked ? "\(call.path.contains("?") ? "&" : "?")wait=\(wait)" : "")
    let dropped = WhenDropped { race.end(.failure(.closed)) }
    let stream = Stream()
    loop.post { [self] in
      watchSilence(of: client)
      stream.cancel = client.call(
        call.method, path, headers: headers, body: call.body, timeout: timeout
      ) { result in
        withExtendedLifetime(dropped) { race.end(.success(result)) }
      }
    }
    return stream
  }
}

/// The connections to one address of the token API. The first carries all ordinary calls. Parked calls spread over as many as
/// they need, so that they never use up a connection's streams.
final class ApiConnections: Sendable {
  /// The address, for the texts of errors.
  let name: String
  let place: ServicePlace
  let first: HttpClient
  private let make: @Sendable () -> HttpClient
  private let clients: Lock<[(client: HttpClient, parked: Int)]>

  /// `count`: the addresses of which this is one.
  init(_ place: ServicePlace, of count: Int, on loop: EventLoop) {
    self.place = place
    name = place.authority + place.prefix
    make = { HttpClient(loop: loop, place: place, settings: HttpSettings(addresses: count)) }
    first = make()
    clients = Lock([(first, 0)])
  }

  /// Returns a connection with a stream for one more parked call, until `releaseParked`; nil: all are full.
  func reserveParked() -> HttpClient? {
    clients.withLock { clients in
      let free = clients.firstIndex { $0.parked < TokenApiLimits.parkedPerConnection }
      if free == nil {
        guard clients.count < TokenApiLimits.connections else { return nil }
        clients.append((make(), 0))
      }
      let index = free ?? clients.count - 1
      clients[index].parked += 1
      return clients[index].client
    }
  }

  func releaseParked(_ client: HttpClient) {
    clients.withLock { clients in
      if let index = clients.firstIndex(where: { $0.client === client }) {
        clients[index].parked -= 1
      }
    }
  }

  /// On the loop.
  func close() { for one in clients.withLock({ $0 }) { one.client.close() } }
}
