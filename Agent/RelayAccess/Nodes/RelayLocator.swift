internal import AgentBase
internal import Base

/// Fetches a cluster's list of nodes: once for the ports that belong to the agent's URLs, and then from time to time
/// and whenever the agent's node says that the list has changed.
final class RelayLocator {
  private let loop: any HostLoop
  private let api: TokenCalls
  private let apis: [ServicePlace]
  private(set) var location: RelayLocation?
  /// The list that has given `location`, until `watch` takes it.
  private var firstList: (list: RelayList, time: Instant)?
  private let waiters = Waiters<Result<RelayLocation, AgentError>>()
  private var locating: Cancellation?
  private var watching = Cancellation()
  /// The revision of the last list, and the pause between two questions about it.
  private var revision: String?
  private var revisionPause: Interval = AccessLimits.revisionPause
  private var revisionTimer = Cancellation()
  private var revisionQuestion = Cancellation()
  /// Gives the way to the agent's node.
  var presentWay: () -> Way? = { nil }

  init(_ apis: [ServicePlace], known: RelayLocation?, by api: TokenCalls, on loop: any HostLoop) {
    self.apis = apis
    self.api = api
    self.loop = loop
    location = known
  }

  /// `error`: what the waiters hear; nil: nothing.
  func close(_ error: AgentError? = nil) {
    locating.take()?.cancel()
    stopWatching()
    presentWay = { nil }
    if let error { waiters.resume(with: .failure(error)) }
    waiters.removeAll()
  }

  func locate(_ done: @escaping ResultCallback<RelayLocation>) -> Cancellation {
    if let location { return loop.soon { done(.success(location)) } }
    if locating == nil { ask(triesLeft: AccessLimits.addressTries) }
    return waiters.add(done)
  }

  private func ask(triesLeft: Int) {
    locating = fetch { [self] result in
      locating = nil
      let found = result.map {
        RelayLocation(
          of: apis, in: $0, answering: api.client.url, remembered: api.client.rememberedPlace)
      }
      if case .success(let list) = result, case .success(let location) = found {
        guard location.isFinal || triesLeft == 0 else {
          locating = loop.schedule(after: AccessLimits.addressPause) { [self] in
            ask(triesLeft: triesLeft - 1)
          }
          return
        }
        self.location = location
        firstList = (list, loop.now.monotonic)
      }
      waiters.resume(with: found)
    }
  }

  /// Reports each list until `close`. A missing or incomplete list is asked for sooner.
  func watch(
    retry: Interval = .seconds(4), isOutdated: Bool = false, _ report: @escaping (RelayList) -> Void
  ) {
    func receive(_ list: RelayList?) {
      let pause = list?.isComplete == true ? AccessLimits.listPause : retry
      let next = list?.isComplete == true ? retry : min(retry.scaled(by: 4), AccessLimits.listPause)
      watching = loop.schedule(after: pause) { [self] in watch(retry: next, report) }
      guard let list else { return }
      // Two nodes that disagree must not keep the agent fetching.
      let isSame: Bool = exchange(&revision, with: list.revision) == list.revision
      revisionPause =
        isSame && isOutdated
        ? min(revisionPause.scaled(by: 2), AccessLimits.listPause) : AccessLimits.revisionPause
      watchRevision { [self] in watch(isOutdated: true, report) }
      report(list)
    }
    stopWatching()
    if let first = firstList.take(), loop.now.monotonic - first.time < retry {
      return receive(first.list)
    }
    watching = fetch { receive(try? $0.get()) }
  }

  private func stopWatching() {
    watching.cancelAndClear()
    revisionTimer.cancelAndClear()
    revisionQuestion.cancelAndClear()
  }

  /// Asks with a health check, which unlike the list costs nothing of the key's budget.
  private func watchRevision(_ onChange: @escaping () -> Void) {
    guard let revision else { return }
    revisionTimer = loop.schedule(after: loop.jittered(revisionPause)) { [self] in
      revisionQuestion.cancelAndClear()
      watchRevision(onChange)
      guard let way = presentWay() else { return }
      revisionQuestion = HealthCheck.whenOutdated(revision, on: way, onChange)
    }
  }

  private func fetch(_ done: @escaping ResultCallback<RelayList>) -> Cancellation {
    api.ask(TokenCall(safe: "GET", "/v1/relays"), reading: { RelayList(json: $0) }, done)
  }
}
