internal import AgentBase
internal import Base

/// Makes one call of the token API, and repeats it for `AccessLimits.apiTimeout` while no node answers or the key's
/// budget is used.
final class ApiExchange<Answer> {
  private let call: TokenCall
  private let read: ([UInt8]) -> Answer?
  private let client: ApiClient
  private let keeper: TokenKeeper
  private let steps: Steps<Answer>
  /// The end of the retries. The time that a call spends parked does not count.
  private var end: Instant?
  private var failures = 0
  private var limits = 0
  private var mayRenew = true
  private var mayAdoptTime: Bool = true
  private var mayOvertake: Bool

  private var loop: any HostLoop { client.loop }

  init(
    _ call: TokenCall, reading read: @escaping ([UInt8]) -> Answer?, _ client: ApiClient,
    _ keeper: TokenKeeper, _ done: @escaping ResultCallback<Answer>
  ) {
    self.call = call
    self.read = read
    self.client = client
    self.keeper = keeper
    steps = Steps(done)
    end = call.waits ? nil : client.loop.now.monotonic + AccessLimits.apiTimeout
    mayOvertake = call.isSafe
  }

  func start() -> Cancellation {
    authorize()
    return steps.cancellation
  }

  private func authorize() {
    if let own = call.bearer { return findWay(bearing: own.isEmpty ? nil : own) }
    switch keeper.signIn {
    case .anonymous: findWay(bearing: nil)
    case .apiKey(let key): findWay(bearing: key)
    case .exchange: steps.current = keeper.token(steps.then { [self] in findWay(bearing: $0) })
    }
  }

  private func findWay(bearing bearer: String?) {
    // A call that cannot be repeated goes only where a probe has just passed.
    if !call.isIdempotent, let way = client.finder.current { client.finder.doubt(way) }
    steps.current = client.finder.find { [self] result in
      switch result {
      case .success(let way): send(on: way, bearing: bearer)
      case .failure(let loss):
        steps.current = client.explain(loss) { [self] error in
          if error.isMisconfigured { steps.finish(.failure(error)) } else { waitOut(error) }
        }
      }
    }
  }

  private func send(on way: Way, bearing bearer: String?) {
    let isParked = call.waits && client.parkedCount < AccessLimits.parkedCalls
    var timeout = AccessLimits.answerTimeout(addresses: client.finder.entrances.count)
    if isParked {
      client.parkedCount += 1
      timeout = .seconds(timeout.wholeSeconds + AccessLimits.waitSeconds)
    }
    var request = call.request(at: way.place, bearing: bearer, isParked: isParked)
    request.isParked = isParked
    request.body = call.body(provedBy: keeper.prover, bearing: bearer, at: loop.now.wallSeconds)
    let sent = way.connection().send(request) { [self] in receive($0, on: way, bearer) }
    let timer = loop.schedule(after: timeout) { [self] in
      let why = way.connection().pendingStep ?? "no answer in time"
      receive(.failure(HttpFailure(why, wasSent: true)), on: way, bearer)
    }
    let rival = overtakeIfSilent(way, bearer)
    steps.current = Cancellation { [client] in
      if isParked { client.parkedCount -= 1 }
      sent.cancel()
      timer.cancel()
      rival.cancel()
    }
  }

  /// A way may have gone silent since it won. So a late answer starts a race, and a safe call moves to another winner.
  private func overtakeIfSilent(_ way: Way, _ bearer: String?) -> Cancellation {
    guard mayOvertake, client.finder.entrances.count > 1 else { return Cancellation() }
    var search = Cancellation()
    let timer = loop.schedule(after: AccessLimits.overtakeDelay) { [self] in
      client.finder.doubt(way)
      search = client.finder.find { [self] result in
        guard case .success(let winner) = result, winner !== way else { return }
        mayOvertake = false
        steps.current.cancelAndClear()
        send(on: winner, bearing: bearer)
      }
    }
    return Cancellation {
      timer.cancel()
      search.cancel()
    }
  }

  private func receive(_ result: Result<HttpAnswer, HttpFailure>, on way: Way, _ bearer: String?) {
    steps.current.cancelAndClear()
    switch call.outcome(of: result, from: way.place, reading: read) {
    case .answered(let answer):
      client.noteAnswer(on: way)
      steps.finish(.success(answer))
    case .refused(let refusal):
      client.noteAnswer(on: way)
      receive(refusal, bearer)
    case .failed(let error):
      client.finder.noteFailure(on: way)
      client.monitor.receiveApiResult(error)
      steps.finish(.failure(error))
    case .unavailable(let error):
      client.finder.noteFailure(on: way)
      waitOut(error)
    case .limited(let error, let seconds):
      client.noteAnswer(on: way, limit: error)
      limits += 1
      let pause = TokenCall.backoff(limits, retryAfter: seconds, jitter: loop.randomFraction())
      retry(after: pause, or: error)
    }
  }

  private func receive(_ refusal: AgentError, _ bearer: String?) {
    let time: Int64 = loop.now.wallSeconds
    if keeper.prover?.adoptTime(of: refusal, at: time) == true {
      // A second refusal means that the nodes disagree on the time, as they do while one starts with a wrong clock.
      return exchange(&mayAdoptTime, with: false) ? authorize() : waitOut(refusal)
    }
    let error: AgentError = keeper.prover?.explain(refusal, at: time) ?? refusal
    guard call.bearer == nil, error.kind == .auth, exchange(&mayRenew, with: false) else {
      return steps.finish(.failure(error))
    }
    let mayBeExpiry: Bool =
      keeper.prover != nil && [.certificateExpired, .failedAuthentications].contains(error.reason)
    switch keeper.signIn {
    // A renewal has replaced the key while the request was on its way.
    case .apiKey(let key) where key != bearer: authorize()
    // A node judges a key by the certificates that it knows, and a sign-in shows it the renewed one.
    case .apiKey where mayBeExpiry && !call.isSignIn:
      keeper.doubt()
      steps.current = keeper.token(steps.then { [self] _ in authorize() })
    // An exchanged token may expire on its way, and another rule may follow one that is removed.
    case .exchange where mayBeExpiry || ["unauthorized", "key_revoked"].contains(error.code):
      keeper.drop(bearer)
      authorize()
    default: steps.finish(.failure(error))
    }
  }

  private func waitOut(_ error: AgentError) {
    failures += 1
    client.noteOutage(error)
    let pause: Interval = min(.milliseconds(200 * Int64(failures)), AccessLimits.apiPause)
    retry(after: loop.jittered(pause), or: error)
  }

  private func retry(after pause: Interval, or error: AgentError) {
    let now = loop.now.monotonic
    let last = end ?? now + AccessLimits.apiTimeout
    if now >= last { return steps.finish(.failure(error)) }
    end = last
    steps.current = loop.schedule(after: min(pause, last - now)) { [self] in authorize() }
  }
}
