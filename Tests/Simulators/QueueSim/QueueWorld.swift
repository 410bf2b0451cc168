import Base
package import CallSim
import ChannelMessages
package import Queue
import Seeded

/// A queue's real engine, and programs on the SDK's core, on a simulated log and network. Each seed has several episodes.
///
/// In the *storm*, owners crash and are cut off while they still run, streams break and stall, and workers and callers die. It
/// checks safety. In *production* the relay is healthy, but workers freeze, hang, crash on an input and are redeployed, a caller
/// floods, and the clock steps. There a `ScheduleAudit` also checks liveness and fairness.
///
/// Calls and the two releases of workers have the options of the seed's `OptionMix`.
/// Then follow `Deployments`, one of `LoadEpisodes` or an `IdleWorld`, and last one of `LawEpisodes`.
package final class QueueWorld {
  package struct Outcome {
    package var calls = 0
    package var results = 0
    package var attempts = 0
    package var failovers = 0
    package var digest: UInt64 = 0
    /// The names of the options that were drawn.
    package var options: Set<String> = []
    package var marks: Set<PagingMark> = []
    package var excuses = ExcuseCounts()
    package var violation: String?

    mutating func add(_ ledger: CallLedger, failovers: Int) {
      calls += ledger.totals.calls
      results += ledger.totals.results
      attempts += ledger.totals.attempts
      self.failovers += failovers
      digest ^= ledger.totals.digest
      options = ledger.mix.drawn
      excuses.add(ledger.excused)
      violation = violation ?? ledger.violation
    }
  }

  /// A storm of one fault, which an ordinary storm meets in one seed of thousands.
  package enum Focus: String, CaseIterable {
    /// The first owner is cut off before it has a log, and callers return to it.
    case emptyOwner = "empty-owner"
    /// Workers are frozen for longer than their leases.
    case thaws
  }

  private typealias Caller = (program: CallerProgram, process: SimProcess, name: String)

  static let name = QueueName("acme/echo")!
  static let step = Interval.milliseconds(10)
  var random: SimRandom
  private let network: SimNetwork
  var now: Now { network.now }
  let ledger: CallLedger
  private var log = SimLog()
  /// The storm may restore it.
  private var backup: (log: SimLog, time: Instant)?
  /// The mean number of steps between a backup and its restore.
  private var stepsPerRestore = 1_500
  private var admin = SimOperator()
  /// All further workers have the ledger's `finalRelease`.
  private var isRolloutOver = false
  private var failovers = 0
  /// The last one owns the log; the others are cut off, and do not know.
  var owners: [SimOwner] = []
  var workers: [SimWorker] = []
  private var callers: [Caller] = []
  private var startedWorkers = 0
  private var audit: ScheduleAudit?
  private let setup: QueueSetup
  /// Many calls are jobs that no caller waits for at first. Only those can be paged while they wait.
  private let favoursJobs: Bool
  /// The faults of the episode are over.
  var isCalm = false
  var isStormy: Bool { audit == nil }
  /// The faults that production has once, so that they cannot use up the attempts of a harmless call.
  private var hasFrozen = false
  private var hasFlooded = false
  private var focus: Focus?
  /// Nothing makes an owner that is cut off write to its log, so it notices last of all.
  private(set) var sparesFormerOwners = false

  private init(_ ledger: CallLedger, setup: QueueSetup) {
    self.ledger = ledger
    self.setup = setup
    favoursJobs = ledger.mix.random.oneIn(2)
    random = SimRandom(seed: ledger.mix.random.next())
    network = SimNetwork(ledger.mix)
    network.route = { [unowned self] _, client, _ in network.link(client, to: pickOwner()) }
  }

  /// `trace` gets a line for each event of a call.
  package static func run(
    seed: UInt64, fault: QueueFault? = nil, focus: Focus? = nil, trace: ((String) -> Void)? = nil
  )
    -> Outcome
  {
    let mix = OptionMix(seed: seed)
    let setup = QueueSetup(fault: fault, isSmall: !mix.random.oneIn(4), &mix.random)
    let fairSizes = setup.sizes
    setup.drawExtremes(&mix.random)
    trace?("options: \(mix)\n\(setup.sizes)")
    var outcome = Outcome()
    func episode(_ title: String, attempts: UInt32, _ run: (QueueWorld) -> Void) {
      guard outcome.violation == nil else { return }
      let ranges = Release.Ranges(
        leaseMilliseconds: [2_000, 1_500, 3_000], slots: [3, 1, 2, 5], attempts: attempts)
      let world = QueueWorld(CallLedger(name, mix: mix, ranges: ranges), setup: setup)
      trace?("\(title) with \(world.ledger.releases)")
      world.ledger.trace = trace
      run(world)
      world.endProcesses()
      outcome.add(world.ledger, failovers: world.failovers)
      outcome.violation = outcome.violation.map { "\(title): \($0)" }
    }
    episode("storm", attempts: Release.ampleAttempts) { $0.runStorm(seed: seed, focus: focus) }
    if focus != nil { return outcome }
    setup.sizes = fairSizes
    episode("production", attempts: 4) { $0.runProduction(workers: 1 + Int(seed % 3)) }
    if seed % 4 == 1 { episode("two owners", attempts: 4) { $0.runTwoOwners() } }
    if seed % 4 == 3 {
      episode("deployments", attempts: 4) { world in
        var deployments = Deployments(world)
        deployments.run()
      }
    } else if seed % 2 == 0 {
      episode("load", attempts: 4) { world in
        var load = LoadEpisodes(world)
        if seed % 4 == 0 { load.runCanary() } else { load.runOverload() }
      }
    } else if outcome.violation == nil {
      IdleWorld(mix, setup: setup, trace: trace).run(addingTo: &outcome)
    }
    episode("laws", attempts: 5) { world in
      var laws = LawEpisodes(world)
      laws.run()
    }
    outcome.marks = setup.marks
    return outcome
  }

  private func runStorm(seed: UInt64, focus: Focus?) {
    self.focus = focus
    failOver()
    if focus == .emptyOwner { failOver() }
    sparesFormerOwners = seed % 4 == 1
    // Only a recent backup has the calls that are still open.
    if seed % 4 == 2 { stepsPerRestore = 200 }
    setWorkTimes(slowOneIn: sparesFormerOwners ? 1 : 3, upTo: 8_000)
    // An owner that is cut off goes unnoticed for longest when calls are rare.
    run(calls: seed % 2 == 0 ? 40 : 6, workers: 4, tenants: ["acme", "acme", "acme"])
    if ledger.violation == nil { checkSpace() }
  }

  private func runProduction(workers: Int) {
    failOver()
    let audit = ScheduleAudit(ledger, owners[0].limits)
    self.audit = audit
    owners[0].audits.schedule = audit
    ledger.excuses.workersMayLapse = false
    // The faults here use up two attempts, or those that handlers have left.
    ledger.excuses.mayLoseAttempts = { [unowned audit, excuses = ledger.excuses] call in
      (excuses.fewestAttempts(of: call) <= 2 || call.spentAttempts > 0)
        && audit.holders(of: call).contains { !$0.wasAlwaysHealthy }
    }
    setWorkTimes(slowOneIn: 12, upTo: 3_000)
    let guest = ledger.releases.allSatisfy(\.config.callers.isEmpty) ? "acme" : "globex"
    run(calls: 30, workers: workers, tenants: ["acme", "acme", guest])
  }

  /// A worker renews a long job's lease at an owner that is cut off, while the new owner has a free worker.
  private func runTwoOwners() {
    failOver()
    sparesFormerOwners = true
    var release = ledger.releases[0].unhindered
    release.attemptTimeout = nil
    startWorker(of: release)
    var choices = CallChoices(isKeyed: true)
    choices.fetchesAfter = .minutes(1)
    let job = ledger.makeCall(choices, at: now.monotonic)
    job.work = .seconds(30)
    addCaller().start(job)
    for _ in 0..<300 { advance() }
    failOver()
    startWorker(of: release)
    for _ in 0..<1_500 { advance(endsFormerOwners: false) }
  }

  /// Some handlers take longer than a lease. A call's own `work` bounds the time of each of its handlers.
  private func setWorkTimes(slowOneIn chance: Int, upTo milliseconds: Int) {
    ledger.workTime = { [mix = ledger.mix] call in
      let own = Int(call.work.nanoseconds / 1_000_000)
      let longest = own > 0 ? own : mix.random.oneIn(chance) ? milliseconds : 100
      let time = mix.random.below(longest)
      // Late attempts stay within any attempt timeout, or chance could have a call retried for minutes.
      return .milliseconds(Int64(call.starts.count > 8 ? min(time, 1_000) : time))
    }
  }

  private func run(calls count: Int, workers: Int, tenants: [String]) {
    for tenant in tenants { addCaller(of: tenant, isReplica: isStormy && callers.count == 1) }
    for _ in 0..<workers { startWorker() }
    // Another tenant is refused until the skill exists.
    for _ in 0..<300 where !isStormy && !owners[0].engine.exists { advance() }
    var left = count
    var calmSince = Instant.distantFuture
    while ledger.violation == nil {
      if left > 0, random.oneIn(max(1, 1_500 / count)) {
        left -= 1
        let caller = random.pick(callers)
        if !isStormy, left == count / 2 { submitPoison(from: caller) } else { submit(from: caller) }
      }
      if left == 0, !isCalm {
        isCalm = true
        calmSince = now.monotonic
      }
      if !isCalm { isStormy ? disturb() : disturbProduction() }
      if isCalm || !sparesFormerOwners {
        admin.advance(owners.last!, ledger, isCalm: isCalm, at: now)
      }
      advance()
      guard isCalm else { continue }
      // Some calls may fit none of the workers that are left, so the rollout is completed.
      if now.monotonic - calmSince > .seconds(20), !isRolloutOver, let cause = causeOfRollout {
        isRolloutOver = true
        ledger.excused.count("calls are open after 20 calm seconds: \(cause)")
        startWorker()
      }
      if now.monotonic - calmSince > .seconds(60) { stopRefusingAddressees() }
      if callers.allSatisfy(\.program.isIdle) { return }
      if now.monotonic - calmSince > .minutes(3) {
        let open = callers.flatMap(\.program.openCalls)
        let reason = open.first.map {
          StateAudit.status(of: $0.id, in: owners.last!.engine, at: now)
        }
        violate("\(open) are open after three calm minutes: \(reason ?? "")")
      }
    }
  }

  /// No other release can take a call that is addressed to a worker, so the rollout replaces that worker.
  private func stopRefusingAddressees() {
    let refused: [SimCall] = callers.flatMap(\.program.openCalls).filter(\.mayAwaitRelease)
    for worker in workers
    where worker.condition == .healthy && refused.contains(where: worker.program.isAddressee) {
      ledger.excused.count(
        "a call is open after 60 calm seconds: it has begun, and its addressee refuses it")
      worker.become(.draining, at: now.monotonic)
    }
  }

  private var causeOfRollout: String? {
    if ledger.releasesDisagree { return "the releases disagree" }
    let isRefused: Bool = callers.flatMap(\.program.openCalls).contains(where: \.mayAwaitRelease)
    return isRefused ? "a call that has begun waits for a release that accepts it" : nil
  }

  func advance(endsFormerOwners: Bool = true) {
    network.beginStep(of: Self.step)
    let ticks = network.ticks
    for link in network.links { link.carryRequests(at: now.monotonic) }
    for owner in owners {
      if let violation = owner.advance(at: now, ticks: ticks, isCalm: isCalm || !isStormy, &random)
      {
        violate(violation)
      }
    }
    if endsFormerOwners, owners.count > 1, random.oneIn(isCalm && !sparesFormerOwners ? 20 : 400) {
      owners.removeFirst().crash()
    }
    for link in network.links where !link.stream.responses.isEmpty && !random.oneIn(3) {
      link.carryResponses(most: random.within(1...link.stream.responses.count), at: now.monotonic)
    }
    network.advanceProcesses()
    for worker in workers { review(worker) }
    if ticks {
      audit?.checkLiveness(at: now) { StateAudit.status(of: $0, in: owners[0].engine, at: now) }
      for worker in workers { audit?.checkAttempts(at: worker) }
    }
    if let violation = audit?.violation { violate(violation) }
  }

  private func review(_ worker: SimWorker) {
    if worker.hasEnded, now.monotonic >= worker.until {
      workers.removeAll { $0 === worker }
      if worker.release == nil { startWorker() }
      return
    }
    if worker.id != 0 { audit?.workers[worker.id] = worker }
    worker.review(at: now.monotonic, &random)
  }

  /// A replica has the name of the first caller, and so its idempotency keys.
  @discardableResult
  func addCaller(of tenant: String = "acme", isReplica: Bool = false) -> CallerProgram {
    let number = UInt64(callers.count + 1)
    let name = "caller\(isReplica ? 1 : number)"
    let process = network.startProcess(name, of: tenant)
    let program = CallerProgram(number, tenant: tenant, in: process.agent, ledger)
    callers.append((program, process, name))
    return program
  }

  @discardableResult
  func startWorker(of release: Release) -> SimWorker {
    let process = network.startProcess("worker")
    let program = WorkerProgram(release, in: process.agent, caller: callers.first?.program, ledger)
    let worker = SimWorker(program, in: process)
    workers.append(worker)
    return worker
  }

  private func endProcesses() {
    for worker in exchange(&workers, with: []) { worker.program.crash() }
    callers = []
    if let violation = network.shutDown() { violate(violation) }
  }

  /// The releases take turns.
  private func startWorker() {
    startedWorkers += 1
    startWorker(of: isRolloutOver ? ledger.finalRelease : ledger.releases[startedWorkers % 2])
  }

  /// A keyed call is sometimes made by two callers.
  private func submit(from caller: Caller) {
    var choices = CallChoices(drawnFrom: ledger.mix, caller: caller.program.number)
    if favoursJobs, !random.oneIn(4) {
      choices.isKeyed = true
      choices.fetchesAfter = .milliseconds(Int64(random.within(2_000...6_000)))
    }
    let call = ledger.makeCall(choices, isErratic: true, at: now.monotonic)
    caller.program.start(call)
    if choices.isKeyed, !choices.isGrouped, isStormy, random.oneIn(3) {
      random.pick(callers.filter { $0.name == caller.name }).program.start(call)
    }
  }

  /// The poison call comes in one batch with neighbours that last long enough to die with it.
  private func submitPoison(from caller: Caller) {
    for isPoison in [false, false, true] {
      let choices = CallChoices(drawnFrom: ledger.mix, caller: caller.program.number)
      let call = ledger.makeCall(choices, at: now.monotonic)
      call.isPoison = isPoison
      call.work = .milliseconds(isPoison ? 100 : 3_000)
      caller.program.start(call)
    }
  }

  func violate(_ text: String) { ledger.violate(text) }

  /// All that is left in the end is the configuration, once the results' time is over.
  private func checkSpace() {
    endProcesses()
    failOver()
    for _ in 0..<8 {
      network.now.wall = now.wall + .minutes(36 * 60)
      failOver()
      for _ in 0..<150 { advance() }
    }
    let facts = owners.last!.engine.facts(at: now)
    if facts.waiting + facts.running + facts.finished + facts.dead > 0 {
      violate("calls are left: \(facts)")
    }
    // Compaction leaves one slack, and with tiny sizes a checkpoint holds back another and some multiples of itself.
    if log.bytes > 3 * Limits.queueSlackBytes { violate("the log keeps \(log.bytes) bytes") }
    if owners.last!.engine.config.identity.isEmpty { violate("the configuration is lost") }
  }

  // MARK: faults

  private func disturb(with focus: Focus) {
    switch focus {
    case .emptyOwner: if random.oneIn(20) { random.pick(callers).process.breakLinks() }
    case .thaws:
      if random.oneIn(20), workers.count(where: { $0.condition == .frozen }) < 2 {
        afflict(.frozen)
      }
    }
  }

  private func disturb() {
    if let focus { return disturb(with: focus) }
    if sparesFormerOwners, owners.count > 1 {
      let worker = random.pick(workers)
      if worker.program.runningCalls.isEmpty, random.oneIn(20) { worker.process.breakLinks() }
      return
    }
    if random.oneIn(owners.last!.engine.isLoaded ? 250 : 5) { failOver() }
    if random.oneIn(50) {
      owners.last!.engine.defaultLeaseMilliseconds = random.pick([0, 2_500, 5_000])
    }
    if random.oneIn(stepsPerRestore), ledger.mix.draws(.reportsLoss) { backUpOrRestore() }
    if random.oneIn(100) { disconnect(random.pick(workers).process) }
    if random.oneIn(100) { disconnect(random.pick(callers).process) }
    if random.oneIn(200) { stall(random.pick(workers).process) }
    if random.oneIn(200) {
      afflict(random.pick([.crashed, .crashed, .crashed, .frozen, .hung, .draining]))
    }
    if random.oneIn(300) {
      let index = random.below(callers.count)
      callers[index].process = network.startProcess(callers[index].name)
      callers[index].program.restart(in: callers[index].process.agent)
    }
  }

  /// The fault lies before the process's node, or behind it.
  func disconnect(_ process: SimProcess) {
    if random.oneIn(2) { process.resetConnections() } else { process.breakLinks() }
  }

  private func stall(_ process: SimProcess) {
    let end =
      now.monotonic + .milliseconds(Int64(random.below(random.pick([4_000, 4_000, 9_000]))))
    if random.oneIn(2) { return process.stalledUntil = end }
    for link in process.links { link.stream.stalledUntil = end }
  }

  private func backUpOrRestore() {
    guard let (stored, time) = backup.take() else { return backup = (log.copy(), now.monotonic) }
    ledger.allowRollback(to: time)
    log = stored
    let keys = Set(owners.last!.limits.config.keys.map(\.id))
    failOver(isRestore: true)
    ledger.lostKeys.formUnion(keys.subtracting(owners.last!.limits.config.keys.map(\.id)))
  }

  private func disturbProduction() {
    if random.oneIn(100) {
      let worker = random.pick(workers)
      disconnect(worker.process)
      worker.cutOffAt = now.monotonic
    }
    if random.oneIn(500) { afflict(random.pick([.hung, .draining, .draining])) }
    if random.oneIn(800), !exchange(&hasFrozen, with: true) { afflict(.frozen) }
    if random.oneIn(1_500) { network.now.wall = now.wall + .minutes(60) }
    if random.oneIn(500), !exchange(&hasFlooded, with: true) {
      let flooder = random.pick(callers)
      for _ in 0..<30 { submit(from: flooder) }
    }
  }

  private func afflict(_ condition: SimWorker.Condition) {
    let worker = random.pick(workers)
    guard worker.condition == .healthy else { return }
    let longest = condition == .frozen || condition == .hung ? 8_000 : 500
    worker.become(condition, for: random.below(longest), at: now.monotonic)
  }

  /// A new owner reads what is committed, and any prefix of what is not.
  func failOver(isRestore: Bool = false) {
    let former = isRestore ? nil : owners.last?.limits
    if let old = owners.last {
      old.depose(keeping: random.below(old.uncommitted.count + 1))
      if sparesFormerOwners { for caller in callers { caller.process.breakLinks() } }
      if isCalm || !sparesFormerOwners && random.oneIn(2) { owners.removeLast().crash() }
      failovers += 1
    }
    owners.append(SimOwner(log, setup, at: now, &random))
    if let former { owners.last?.limits.inherit(from: former, logEnd: log.sequences.upperBound) }
    owners.last?.checksSleep = random.oneIn(2)
  }

  /// The owner, or now and then one that is cut off.
  private func pickOwner() -> SimOwner {
    isCalm || sparesFormerOwners || !random.oneIn(4) ? owners.last! : random.pick(owners)
  }
}
