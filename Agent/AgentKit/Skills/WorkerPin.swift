internal import Base

internal import class Report.Lock

/// The worker of one `WorkerSession`. One call at a time may choose it, and the others wait for that choice.
final class WorkerPin: Sendable {
  /// A call with an idempotency key, which goes on without its caller.
  struct Job: Equatable, Sendable {
    let skill: String
    let key: String
    var user: String?
  }

  enum Turn {
    case addressed(String)
    /// The call goes to any worker, and its events go to the watcher.
    case choosing(CallRouter.Watcher)
    /// An earlier call may have been stored although it has thrown. The session follows that job, and takes another turn.
    case following(Job, CallRouter.Watcher)
  }

  private struct State {
    var worker: String?
    /// A call has been addressed to `worker`, so the session can no longer follow its first call to another worker.
    var isFixed: Bool = false
    /// The reason why no further call can have the session's state.
    var failure: AgentError?
    /// The number of the newest call that was allowed to choose.
    var chooser: Int = 0
    var isChoosing: Bool = false
    /// The newest call that was allowed to choose, if it has a key.
    var job: Job?
  }

  private static let unaddressable: AgentError = AgentError(
    .runtime, "unimplemented", "the session's first call has not reported its worker",
    remedy:
      "upgrade the worker to 0.4.0 or later, and do not reuse the key of a call outside a session")
  private static let split: AgentError = AgentError(
    .runtime, "worker_gone",
    "the session's first call has moved to another worker than its later calls",
    remedy: "begin a new session")

  private let state: Lock<State>
  private let choice: WaitGroup = WaitGroup()

  init(_ worker: String?) { state = Lock(State(worker: worker)) }

  var worker: String? { state.withLock { $0.worker } }

  func nextTurn(for job: Job? = nil, within timeout: Duration) async throws(AgentError) -> Turn {
    let end: ContinuousClock.Instant = .now + .nanoseconds(timeout.boundedInterval.nanoseconds)
    while true {
      if let turn = try state.withLock({ takeTurn(for: job, &$0) })?.get() { return turn }
      guard await choice.wait(within: end - .now) else {
        throw Task.isCancelled ? .cancelled : .timeout("waiting for the session's first call")
      }
    }
  }

  private func takeTurn(for job: Job?, _ state: inout State) -> Result<Turn, AgentError>? {
    if let failure = state.failure { return .failure(failure) }
    if let worker = state.worker {
      state.isFixed = true
      return .success(.addressed(worker))
    }
    if exchange(&state.isChoosing, with: true) { return nil }
    choice.enter()
    state.chooser += 1
    let chooser: Int = state.chooser
    // A call that its program gives up has no last event.
    let end: WhenDropped = WhenDropped { self.receive(.failed(.cancelled), of: chooser) }
    let watcher: CallRouter.Watcher = { event in
      withExtendedLifetime(end) { self.receive(event, of: chooser) }
    }
    if let earlier = state.job.take(), earlier != job {
      return .success(.following(earlier, watcher))
    }
    state.job = job
    return .success(.choosing(watcher))
  }

  private func receive(_ event: SkillEvent, of chooser: Int) {
    state.withLock { state in
      guard chooser == state.chooser else { return }
      switch event {
      case .worker(let address) where !state.isFixed:
        state.worker = address
        state.failure = nil
      case .worker(let address): if address != state.worker { state.failure = Self.split }
      case .piece: if state.worker == nil { state.failure = Self.unaddressable }
      case .failed: break
      default: return
      }
      if exchange(&state.isChoosing, with: false) { choice.leave() }
    }
  }
}
