internal import AgentBase
internal import Base

/// Fetches a cluster's list of nodes: once for the ports that belong to the agent's URLs, and then from time to time.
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

  init(_ apis: [ServicePlace], known: RelayLocation?, by api: TokenCalls, on loop: any HostLoop) {
    self.apis = apis
    self.api = api
    self.loop = loop
    location = known
  }

  /// `error`: what the waiters hear; nil: nothing.
  func close(_ error: AgentError? = nil) {
    locating.take()?.cancel()
    watching.cancelAndClear()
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
      let found = result.map { RelayLocation(of: apis, in: $0, answering: api.client.url) }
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
  func watch(retry: Interval = .seconds(4), _ report: @escaping (RelayList) -> Void) {
    func receive(_ list: RelayList?) {
      let pause = list?.isComplete == true ? AccessLimits.listPause : retry
      let next = list?.isComplete == true ? retry : min(retry.scaled(by: 4), AccessLimits.listPause)
      watching = loop.schedule(after: pause) { [self] in watch(retry: next, report) }
      if let list { report(list) }
    }
    if let first = firstList.take(), loop.now.monotonic - first.time < retry {
      return receive(first.list)
    }
    watching = fetch { receive(try? $0.get()) }
  }

  private func fetch(_ done: @escaping ResultCallback<RelayList>) -> Cancellation {
    api.ask(TokenCall(safe: "GET", "/v1/relays"), reading: { RelayList(json: $0) }, done)
  }
}
