import Base
import CallSim
import Digest
import TestKit

/// The callers and the workers of one skill, with the options of the seed's `OptionMix`. Each region has one of each, and a
/// cluster without regions has two.
final class CallLoad {
  private let ledger: CallLedger
  /// The main queue shares its slot with a channel, as episodes aim at the owners of channels.
  let slot: UInt16
  var skill: String { ledger.skill.skill }
  private unowned let world: World
  private let site: AgentSite
  /// Those of the callers, and of the workers.
  private let regions: [Region?]
  private var callers: [CallerProgram] = []
  private var workers: [WorkerProgram] = []
  private var startedWorkers = 0

  /// Returns when the workers serve.
  init(tenant: String, in world: World) {
    self.world = world
    let slot = world.channels[0].slot
    self.slot = slot
    let log = (0...).lazy.map { "\(tenant)//skill\($0)" }
      .first { ChannelID(family: .skytale, name: $0).slot == slot }!
    let hasRegions = world.scenario == .regions
    // The time limits on a region's calls need free slots.
    let ranges =
      hasRegions
      ? Release.Ranges(leaseMilliseconds: [10_000, 5_000], slots: [16, 8, 12])
      : Release.Ranges(leaseMilliseconds: [5_000, 2_000, 10_000], slots: [4, 1, 2])
    let mix = OptionMix(seed: world.seed, among: world.scenario.options)
    site = AgentSite(tenant: tenant, mix, in: world)
    regions = world.plan?.regions ?? [nil, nil]
    ledger = CallLedger(QueueName(log: log)!, mix: mix, ranges: ranges)
    ledger.excuses.clockError = world.clockError
    // Later handlers stay within any attempt timeout, or a call would be retried until its deadline.
    ledger.workTime = { $0.starts.count <= 2 ? $0.work : min($0.work, .seconds(1)) }
    if world.isVerbose { ledger.trace = { [unowned world] in world.note("calls", $0) } }
    world.note("calls", "slot \(slot), releases \(ledger.releases), options: \(ledger.mix)")
    callers = zip(1..., regions).map {
      CallerProgram($0, in: site.startAgent("caller\($0)", in: $1), ledger)
    }
    workers = callers.indices.map(startWorker)
    world.expect("the workers serve") { workers.allSatisfy(\.isReady) }
  }

  /// Makes calls until the run ends, and waits for all their outcomes.
  func run() {
    var deploysIn = world.random.within(1...40)
    while !world.isEnding {
      let caller = world.random.pick(callers)
      if caller.openCalls.count < 4 { callWithOptions(from: caller) }
      deploysIn -= 1
      // A deployment would take a region's only worker from its timed calls.
      if deploysIn == 0, world.scenario != .regions { replaceWorker() }
      sleep(.milliseconds(20))
      world.rest(upTo: world.scenario == .regions ? 400 : 1_200)
    }
    // A rollout may have removed the only release that can take some call.
    if ledger.releasesDisagree { startFinalRelease() }
    if !poll(.seconds(60), { callers.allSatisfy(\.isIdle) }) { rollOutForRefusedCalls() }
    if !poll(.seconds(90), { callers.allSatisfy(\.isIdle) }) {
      world.fail("\(callers.flatMap(\.openCalls)) have no outcome")
    }
    check()
    world.outcome.calls = ledger.totals.calls
    world.outcome.results = ledger.totals.results
    world.outcome.movedCalls = ledger.totals.moved
    world.outcome.options = ledger.mix.drawn
    world.outcome.excuses.add(ledger.excused)
  }

  func check() { if let violation = ledger.violation { world.fail(violation) } }

  /// The queue may return to any state since `time`.
  func allowRollback(to time: Instant) { ledger.allowRollback(to: time) }

  func allowLossOfPlainCalls() { ledger.allowLossOfPlainCalls() }

  /// A caller may be cut off from the main queue for longer than its lease.
  func allowLapses() { ledger.excuses.callersMayLapse = true }

  func allowFullDisks() { ledger.excuses.disksMayFill = true }

  /// Makes a call without further options, and waits for its outcome.
  @discardableResult
  func call(from region: Region, isKeyed: Bool = false, work: Interval = .seconds(0)) -> SimCall {
    let call = ledger.makeCall(CallChoices(isKeyed: isKeyed), at: elapsed)
    start(call, work: work, from: callers[regions.firstIndex(of: region)!])
    world.expect("\(call) from \(region) has an outcome", within: .seconds(150)) { call.hasEnded }
    return call
  }

  /// Starts a slow call that must not run twice, whatever the next fault does to its queue.
  func startSingleAttempt() {
    var choices = CallChoices()
    choices.attempts = 1
    if world.deployment.hasWildClocks { choices.limitWaits(to: .seconds(8)) }
    start(ledger.makeCall(choices, at: elapsed), work: .seconds(2), from: callers[0])
  }

  /// The call has its result, and no handler of it was interrupted, unless the options of a release have caused that.
  func expectUndisturbed(_ call: SimCall, by fault: String) {
    let isRestarted = call.starts.count > call.spentAttempts + 1
    guard isRestarted || !call.hasResult && call.spentAttempts == 0,
      !ledger.isExcused("a fault disturbs a call", by: ledger.excuses.loss(of: call, at: elapsed))
    else { return }
    world.fail("\(fault) \(isRestarted ? "restarts" : "fails") \(call)")
  }

  private func callWithOptions(from caller: CallerProgram) {
    var choices = CallChoices(drawnFrom: ledger.mix, caller: caller.number)
    // An owner whose clock is behind may hold a stored call back for hours.
    if world.deployment.hasWildClocks { choices.limitWaits(to: .seconds(8)) }
    // A large payload may slow its own sender, and this tenant is the one whose small calls are timed.
    if world.plan?.episode == .bulk { choices.pieceBytes = CallChoices().pieceBytes }
    let work = world.random.below(world.random.pick([1, 1, 300, 3_000]))
    start(
      ledger.makeCall(choices, isErratic: true, at: elapsed), work: .milliseconds(Int64(work)),
      from: caller)
  }

  private func start(_ call: SimCall, work: Interval, from caller: CallerProgram) {
    call.work = work
    caller.start(call)
  }

  /// The releases take turns.
  private func startWorker(besideCaller index: Int) -> WorkerProgram {
    startedWorkers += 1
    return WorkerProgram(
      ledger.releases[startedWorkers % 2], in: site.startAgent("worker", in: regions[index]),
      region: regions[index].map { "\($0)" } ?? "", caller: callers[index], ledger)
  }

  private func startFinalRelease() {
    let agent = site.startAgent("worker", in: nil)
    workers.append(WorkerProgram(ledger.finalRelease, in: agent, caller: callers[0], ledger))
  }

  /// A call that has begun waits for a release that accepts it. No other release can take an addressed call, so the rollout
  /// replaces its worker.
  private func rollOutForRefusedCalls() {
    let refused = callers.flatMap(\.openCalls).filter(\.mayAwaitRelease)
    let claim = "calls are open after 60 calm seconds: they have begun, and a release refuses them"
    guard world.excuses(claim, if: !refused.isEmpty) else { return }
    if !ledger.releasesDisagree { startFinalRelease() }
    for worker in workers where refused.contains(where: worker.isAddressee) { worker.drain() }
  }

  /// Restarts the worker of one release, or completes the rollout of that release.
  private func replaceWorker() {
    let index = world.random.below(workers.count)
    let old = workers[index]
    world.note("calls", "\(old) is replaced")
    if world.random.oneIn(3) { old.crash() } else { old.drain() }
    let new = startWorker(besideCaller: index)
    workers[index] = new
  }
}
