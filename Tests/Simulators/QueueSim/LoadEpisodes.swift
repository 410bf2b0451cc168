import Base
import CallSim
import ChannelMessages
import Seeded

/// Episodes with many equal calls and a healthy relay, so that the number of answers can be held to a bound.
///
/// A canary may fail 20 of 200 jobs, and one retry must complete them. At two to ten times its capacity, a skill must answer
/// 90 % of what it can.
struct LoadEpisodes {
  private let world: QueueWorld
  private var callers: [CallerProgram] = []
  private var release: Release
  private var time: Instant { world.now.monotonic }

  init(_ world: QueueWorld) {
    self.world = world
    release = world.ledger.releases[0].unhindered
    release.config.keepSeconds = 3_600
    world.isCalm = true
    world.failOver()
    for _ in 0..<world.random.within(1...3) { callers.append(world.addCaller()) }
  }

  /// Beside three sound workers, a canary that fails at once costs few jobs, and one retry completes those.
  mutating func runCanary() {
    for _ in 0..<3 { startWorker() }
    let jobs = 200
    var choices = CallChoices(isKeyed: true)
    if world.random.oneIn(2) { choices.fetchesAfter = .seconds(5) }
    for _ in 0..<jobs { call(choices, work: 150) }
    pass(steps: world.random.below(100))
    release.isBroken = true
    let canary = startWorker()
    awaitCalls()
    // With terms of its own, it is not restarted.
    canary.release = SimRelease(1)
    canary.become(.draining, at: time)
    pass(steps: 100)
    let owner = world.owners[0]
    let retry = JobChange(.retry)
    SimOperator.begin(retry, owner, world.ledger, at: world.now)
    pass(steps: 300)
    guard let failed = retry.count else { return world.violate("a retry does not end") }
    if failed > 20 { world.violate("a canary fails \(failed) of \(jobs) jobs") }
    let completed = owner.limits.rows.values.count {
      $0.state == .done && $0.outcome == .unspecified
    }
    if completed != jobs {
      world.violate("\(completed) of \(jobs) jobs are complete after a retry")
    }
  }

  /// At two to ten times its capacity, a skill spends its slots on calls that meet their tight deadlines.
  func runOverload() {
    startWorker()
    pass(steps: 100)
    let work = 200 * (1 + release.slots)
    let factor = world.random.within(2...10)
    var choices = CallChoices()
    choices.timeout = .milliseconds(Int64(work * world.random.within(3...5)))
    let gap = work / release.slots / factor / 10
    let start = time
    for _ in 0..<12 * release.slots * factor {
      call(choices, work: work)
      pass(steps: gap)
    }
    // The network and the log add about 80 ms to each run.
    let capacity = release.slots * Int((time - start).nanoseconds / 1_000_000) / (work + 80)
    awaitCalls()
    let answered = world.ledger.totals.results
    if answered * 10 < capacity * 9 {
      world.violate("an overloaded skill answers \(answered) of \(capacity) possible calls")
    }
  }

  @discardableResult
  private func startWorker() -> SimWorker {
    let worker = world.startWorker(of: release)
    for _ in 0..<500 where !worker.program.isReady { world.advance() }
    return worker
  }

  private func call(_ choices: CallChoices, work milliseconds: Int) {
    let call = world.ledger.makeCall(choices, at: time)
    call.work = .milliseconds(Int64(milliseconds))
    world.random.pick(callers).start(call)
  }

  private func pass(steps: Int) { for _ in 0..<steps { world.advance() } }

  private func awaitCalls() {
    for _ in 0..<6_000 where !callers.allSatisfy(\.isIdle) { world.advance() }
    if !callers.allSatisfy(\.isIdle) { world.violate("calls are open after a minute") }
  }
}
