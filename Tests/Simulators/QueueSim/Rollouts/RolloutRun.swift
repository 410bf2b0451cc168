import Base
import CallSim
import Calls
import ChannelMessages
import Queue

/// One history of a `Rollout`. It counts the call's attempts itself, without `CallRules`, and checks three invariants:
///
/// - No handler starts against its worker's options, and no worker has to return a call.
/// - No call waits beside an eligible free worker.
/// - Without a loss, the n-th start is attempt n.
final class RolloutRun {
  private typealias Worker = RolloutBench.Worker

  private static let id = [UInt8](repeating: 1, count: 16)

  private(set) var violation: String?
  private let rollout: Rollout
  private let bench: RolloutBench
  /// One of each release.
  private var workers: [Worker]
  private var guest: RolloutBench.Caller?
  /// Only a job outlasts the exclusion of its tenant.
  private let isJob: Bool
  private var holder: (worker: Worker, tag: UInt64)?

  private var limit = UInt32.max
  private var starts: UInt32 = 0
  private var counted: UInt32 = 0
  private var wasInterrupted = false
  private var losses: UInt32 = 0

  init(_ rollout: Rollout, fault: QueueFault?) {
    self.rollout = rollout
    bench = RolloutBench(fault: fault)
    isJob = rollout.releases.contains { !$0.admits("globex") }
    workers = [bench.startWorker(rollout.releases[0])]
    // The affinity key begins at the old worker.
    if rollout.hasAffinity { runOwnCall(2) }
    if !rollout.releases[1].admits("globex") { submit() }
    workers.append(bench.startWorker(rollout.releases[1]))
    if guest == nil { submit() }
    awaitStart()
  }

  private var time: Instant { bench.now.monotonic }
  private var isOpen: Bool { [.waiting, .leased].contains(bench.row(Self.id)?.state) }
  private var isCallerConnected: Bool { guest?.stream != 0 }

  // MARK: events

  func allows(_ event: Rollout.Event) -> Bool {
    guard isOpen else { return false }
    return switch event {
    case .unopened, .countedRetry, .freeRetry, .crash: holder != nil
    case .restartOld, .restartNew, .failover: true
    case .restore: isCallerConnected
    case .lapse: !isJob && starts == 0
    }
  }

  func apply(_ event: Rollout.Event) {
    switch event {
    case .unopened: giveBackUnopened()
    case .countedRetry, .freeRetry:
      let counts = event == .countedRetry
      guard let (worker, tag) = endAttempt(counts: counts) else { return }
      worker.engine.giveBack(tag, .retry(reason: "asked", pauseMilliseconds: 1, counts: counts))
    case .crash:
      if let (worker, _) = endAttempt(counts: true) { replace(worker) }
    case .restartOld: restart(workers[0])
    case .restartNew: restart(workers[1])
    case .failover: bench.failOver()
    case .restore: restore()
    case .lapse: lapse()
    }
    awaitStart()
  }

  /// The call blocks no other, and its caller gets the outcome that its attempts lead to.
  func finish() {
    if holder == nil { runOwnCall(3) }
    if let (worker, tag) = holder {
      worker.engine.add([], isLast: true, to: tag)
      bench.flush()
    }
    guard isCallerConnected, !isOpen else { return }
    switch guest?.engine.events.last {
    case .piece where holder != nil: break
    case .failed(_, let code, _, _)
    where holder == nil && ["dead_letter", "call_lost"].contains(code): break
    default: violate("the caller has the wrong outcome")
    }
  }

  private func giveBackUnopened() {
    if let (worker, tag) = holder.take() { worker.engine.giveBack(tag, .unbegun) }
  }

  @discardableResult
  private func endAttempt(counts: Bool) -> (Worker, UInt64)? {
    guard let (worker, tag) = holder.take() else { return nil }
    starts += 1
    if counts { counted += 1 }
    limit = min(limit, worker.config.maxAttempts)
    return (worker, tag)
  }

  private func restart(_ worker: Worker) {
    if holder?.worker === worker {
      endAttempt(counts: false)
      wasInterrupted = true
    }
    worker.engine.drain(at: time)
    worker.engine.releaseAll(at: time)
    takeEvents()
    replace(worker)
  }

  private func replace(_ worker: Worker) {
    bench.kill(worker)
    workers[worker === workers[0] ? 0 : 1] = bench.startWorker(worker.config)
  }

  /// The caller knows only of its own losses, and has to assume the stricter worker.
  private func restore() {
    holder = nil
    losses += 1
    starts = losses
    counted = losses
    wasInterrupted = false
    limit = rollout.releases.map(\.maxAttempts).min()!
    bench.failOver(losing: Self.id)
  }

  private func lapse() {
    guard let guest else { return }
    for worker in workers { worker.engine.setStalled(true, at: time) }
    giveBackUnopened()
    bench.silent = guest
    // A short lease saves ticks.
    guest.engine.channel.outbox.append(QueueRequest(kind: .renew, milliseconds: 100))
    let submissions = bench.queue.totals.submitted
    for _ in 0..<1_000 where bench.queue.totals.submitted == submissions { bench.tick() }
    if bench.queue.totals.submitted == submissions {
      violate("a lapsed call is not submitted again")
    }
    bench.silent = nil
    guest.engine.ping()
    limit = bench.queue.config.maxAttempts
    for worker in workers { worker.engine.setStalled(false, at: time) }
  }

  // MARK: calls

  private func submit() {
    limit = bench.queue.config.maxAttempts
    guest = call(Self.id, as: "globex")
    takeEvents()
  }

  private func call(_ id: [UInt8], as tenant: String) -> RolloutBench.Caller {
    let caller = bench.startCaller(of: tenant)
    var plan = CallPlan(
      id: id, keyID: Rollout.key.id, isKeyed: isJob, deadline: time + .minutes(30))
    plan.affinity = rollout.hasAffinity ? 9 : 0
    caller.engine.begin(5, plan, at: time)
    caller.engine.add([], isLast: true, to: 5)
    return caller
  }

  /// Makes a call of the skill's own tenant, which every worker accepts. Its key may wait a lease for a vanished worker.
  private func runOwnCall(_ number: UInt8) {
    let caller = call([UInt8](repeating: number, count: 16), as: "acme")
    for _ in 0...10 {
      takeEvents()
      if caller.engine.isIdle { return bench.disconnect(caller) }
      bench.tick()
    }
    violate("another call waits beside a free worker")
  }

  // MARK: invariants

  private func violate(_ text: String) { violation = violation ?? text }

  private func hasAttemptLeft(within attempts: UInt32) -> Bool {
    counted < attempts && !(wasInterrupted && attempts == 1)
  }

  private func isEligible(_ worker: Worker) -> Bool {
    bench.queue.config.admits("globex") && worker.config.admits("globex")
      && hasAttemptLeft(within: min(limit, worker.config.maxAttempts))
  }

  /// Lets a vanished worker's lease and the call's pause end. The call must then start at once if it may.
  private func awaitStart() {
    takeEvents()
    let end = time + .seconds(10)
    while holder == nil, time < end, let row = bench.row(Self.id),
      row.state == .leased || row.notBeforeUnixMs * 1_000_000 >= bench.now.wall.nanoseconds
    {
      bench.tick()
      takeEvents()
    }
    if holder == nil, workers.contains(where: isEligible) {
      violate("the call does not start beside an eligible free worker")
    }
    if isOpen != hasAttemptLeft(within: limit) {
      violate(isOpen ? "the call waits without an attempt" : "the call ends with an attempt left")
    }
  }

  private func takeEvents() {
    bench.flush()
    for worker in bench.workers {
      for event in exchange(&worker.engine.events, with: []) {
        switch event {
        case .lease(let grant) where grant.id == Self.id: checkStart(grant, at: worker)
        case .lease(let grant):
          worker.engine.add([], isLast: true, to: grant.tag)
          bench.flush()
        case .returned(let reason): violate("a worker has to return the call: \(reason)")
        case .lost(let tag, _, let reason):
          if tag == holder?.tag { violate("a healthy worker loses its lease: \(reason)") }
          worker.engine.endHandler(tag)
        case .piece, .stored: break
        }
      }
    }
  }

  private func checkStart(_ grant: QueueResponse, at worker: Worker) {
    if holder != nil { violate("two workers hold the call") }
    if !isEligible(worker) {
      violate("a handler starts against its worker's options or the call's limit")
    }
    if grant.attempt != starts + 1 { violate("start \(starts + 1) is attempt \(grant.attempt)") }
    holder = (worker, grant.tag)
  }
}
