import Base
import CallSim
import ChannelMessages
package import Queue
import Seeded

/// A skill in three regions: the real engines of its main queue and lanes, and a caller and a worker in each region.
///
/// A seed checks that calls stay local and spill over. Then one region has an incident, amid random faults. Afterwards every call
/// must end, and calls must be local again. `CallLedger` checks safety throughout. The workers, and the calls amid the
/// faults, have the options of the seed's `OptionMix`.
///
/// Owners freeze, fail over and go on running, requests arrive up to a minute late, and lanes lose their logs. All clocks run
/// at one rate.
package final class LaneWorld {
  private typealias LaneWorker = (program: WorkerProgram, process: SimProcess, region: String)

  private let ledger: CallLedger
  private let cluster: LaneCluster
  private let callers: [LaneCaller]
  /// A caller of another tenant, if a release admits one.
  private var guests: [LaneCaller] = []
  private var admin = SimOperator()
  private var workers: [LaneWorker] = []
  private var startedWorkers = 0
  /// The caller in the region of the incident, and its lane.
  private let victim: LaneCaller
  private let lane: QueueName

  package static func run(seed: UInt64, fault: QueueFault? = nil, trace: ((String) -> Void)? = nil)
    -> QueueWorld.Outcome
  {
    let world = LaneWorld(seed: seed, fault: fault)
    trace?("options: \(world.ledger.mix)\nreleases: \(world.ledger.releases)")
    world.ledger.trace = trace
    let start = world.cluster.time
    world.checkLocality()
    world.checkSpillover()
    world.cluster.isCalm = false
    switch seed % 5 {
    case 0 where seed % 2 == 1 && world.victim.region != world.cluster.mainRegion: world.cutNodes()
    case 0: world.cutRegion()
    case 1: world.loseLog()
    case 2: world.deployDuringIsolation()
    case 3: world.isolateCaller()
    default: world.runOldWorker()
    }
    world.pass(30_000, each: world.disturb)
    world.recover()
    world.checkLocality()
    let seconds = (world.cluster.time - start).wholeSeconds
    world.killWorkers { _ in true }
    if let violation = world.cluster.network.shutDown() { world.ledger.violate(violation) }
    var outcome = QueueWorld.Outcome()
    outcome.add(world.ledger, failovers: world.cluster.failovers)
    outcome.marks = world.cluster.setup.marks
    outcome.violation?.append(
      " (second \(seconds), incident in \(world.victim.region))")
    if outcome.violation == nil, seed % 2 == 0 {
      outcome.violation = SessionWorld(seed: seed, fault: fault).run()
    }
    return outcome
  }

  private init(seed: UInt64, fault: QueueFault?) {
    let mix = OptionMix(seed: seed)
    let ranges = Release.Ranges(
      leaseMilliseconds: [3_000, 5_000, 10_000].shuffled(using: &mix.random), slots: [3, 2, 4])
    let ledger = CallLedger(QueueWorld.name, mix: mix, ranges: ranges)
    let cluster = LaneCluster(seed: seed, ledger: ledger, fault: fault)
    self.ledger = ledger
    self.cluster = cluster
    callers = zip(1..., LaneCluster.regions).map {
      LaneCaller($0, in: $1, cluster)
    }
    victim = cluster.random.pick(callers)
    lane = QueueWorld.name.inLane(victim.region)!
    if ledger.releases.contains(where: { $0.config.admits("globex") }) {
      guests = [LaneCaller(4, of: "globex", in: victim.region, cluster)]
    }
    // Only the first two handlers of a call take long, and only during faults.
    ledger.workTime = { [unowned cluster] call in
      call.starts.count <= 2 && !cluster.isCalm ? call.work : min(call.work, .seconds(2))
    }
    for region in LaneCluster.regions { startWorker(in: region) }
  }

  private var areCallsOver: Bool { (callers + guests).allSatisfy(\.program.isIdle) }

  private func pass(
    _ milliseconds: Int, each step: () -> Void = {}, until isDone: () -> Bool = { false }
  ) {
    let end = cluster.time + .milliseconds(Int64(milliseconds))
    while cluster.time < end, ledger.violation == nil, !isDone() {
      step()
      cluster.advance()
      workers.removeAll(where: \.program.hasExited)
    }
  }

  private func expect(within milliseconds: Int, _ what: String, _ isDone: () -> Bool) {
    pass(milliseconds, until: isDone)
    if !isDone() { ledger.violate("\(what) after \(milliseconds) ms") }
  }

  private func killWorkers(where isMeant: (LaneWorker) -> Bool) {
    for worker in workers where isMeant(worker) { worker.program.crash() }
    workers.removeAll(where: isMeant)
  }

  /// The releases take turns.
  private func nextRelease() -> Release {
    startedWorkers += 1
    return ledger.releases[startedWorkers % 2]
  }

  /// `release` nil: the next one, without the limits that close lanes. `lease`: in milliseconds, in place of the release's.
  private func startWorker(
    of release: Release? = nil, in region: String, lease: UInt64? = nil, isOld: Bool = false
  ) {
    var release = release ?? nextRelease().unhindered
    release.leaseMilliseconds = lease ?? release.leaseMilliseconds
    let caller = callers.first { $0.region == region }!
    let process = cluster.network.startProcess("worker", in: region)
    process.predatesLanes = isOld
    if isOld { process.hasSessions = false }
    let program = WorkerProgram(
      release, in: process.agent, region: region, caller: caller.program, ledger)
    workers.append((program, process, region))
  }

  /// Kills or drains the region's workers, and starts another.
  private func replaceWorkers(in region: String) {
    if cluster.random.oneIn(2) { killWorkers { $0.region == region } }
    for worker in workers where worker.region == region { worker.program.drain() }
    startWorker(of: nextRelease(), in: region, lease: cluster.random.pick([2_000, nil, 20_000]))
  }

  // MARK: a healthy cluster

  /// The first round is a cold one.
  private func checkLocality() {
    for round in 0..<4 {
      let calls = callers.map { $0.call(taking: 0) }
      expect(within: 10_000, "a healthy cluster has not answered") { areCallsOver }
      pass(round == 0 ? 3_000 : 300)
      if round > 0, calls.flatMap(\.starts) != LaneCluster.regions {
        ledger.violate("the calls of \(LaneCluster.regions) run in \(calls.map(\.starts))")
      }
    }
  }

  private func checkSpillover() {
    let slots = workers.reduce(0) { $0 + $1.program.release.slots }
    let flood = (0..<4 * slots).map { _ in victim.call(taking: 2_000) }
    pass(1_500)
    let keyed = victim.call(taking: 0, isKeyed: true)
    expect(within: 6_000, "the main queue starves behind a lane") { !keyed.starts.isEmpty }
    expect(within: 15_000, "a backlog remains") { areCallsOver }
    if Set(flood.flatMap(\.starts)).count < 3 {
      ledger.violate("a backlog does not reach all regions")
    }
    pass(2_000)
    let call = victim.call(taking: 200)
    expect(within: 2_000, "a call has not started") { !call.starts.isEmpty }
    killWorkers { $0.region == victim.region }
    let lease = ledger.releases.map(\.leaseMilliseconds).max()!
    if ledger.releasesDisagree, workers.allSatisfy({ $0.program.release.config.maxAttempts == 1 }) {
      startWorker(in: victim.region)
    }
    expect(within: Int(lease) + 3_000, "a killed worker's call is open") { call.hasEnded }
    startWorker(in: victim.region)
    pass(2_000)
  }

  // MARK: incidents

  private func cutRegion() {
    cluster.isCalm = true
    ledger.excuses.callersMayLapse = true
    cluster.cut = (victim.region, cluster.later(25_000...40_000))
    if cluster.random.oneIn(2) { cluster.failOver(lane, endsFormer: true) }
    for _ in 0..<8 {
      let calls = callers.map { $0.call(taking: 0) }
      expect(within: 5_000, "a local call is open in a cut") { calls.allSatisfy(\.hasEnded) }
      pass(2_000)
    }
    cluster.isCalm = false
  }

  /// The region's nodes are cut off, and its agents still reach those of the main queue's region.
  private func cutNodes() {
    func expectCall(isKeyed: Bool, _ what: String) {
      let call = victim.call(taking: 0, isKeyed: isKeyed)
      expect(within: 10_000, what) { call.hasEnded && !call.starts.isEmpty }
    }
    cluster.isCalm = true
    ledger.excuses.callersMayLapse = true
    cluster.cut = (victim.region, .distantFuture)
    let inside = [victim.process] + workers.filter { $0.region == victim.region }.map(\.process)
    for process in inside { process.bypass = (cluster.mainRegion, nil) }
    expectCall(isKeyed: true, "a call with a key has not used the bypass")
    expectCall(isKeyed: false, "a local call is open beside a bypass")
    killWorkers { $0.region == victim.region }
    pass(6_000)
    expectCall(isKeyed: false, "a call stays in a lane that no worker reaches")
    cluster.isCalm = false
    pass(10_000, each: disturb)
    cluster.cut.until = cluster.time
    for process in inside {
      process.bypass = nil
      process.resetConnections()
    }
    startWorker(in: victim.region)
  }

  /// The lane loses its whole log, returns to a backup, or loses its newest entries with a disk.
  private func loseLog() {
    let backup = cluster.backUp(lane)
    victim.call(taking: 40_000)
    pass(6_000)
    let replica = cluster.backUp(lane)
    replica.skipSequences()
    victim.path.faultyUntil = cluster.time + .seconds(1)
    victim.call(taking: 40_000)
    pass(900)
    cluster.failOver(lane, to: cluster.random.pick([SimLog(), backup, replica]))
    victim.process.resetConnections()
    startWorker(in: victim.region)
  }

  /// The caller's requests reach its lane late or never, while the workers go on renewing there.
  private func isolateCaller() {
    victim.call(taking: 60_000)
    pass(2_000)
    victim.path.lag = .seconds(cluster.random.pick([8, 12, 60]))
    victim.path.deafFrom = cluster.later(0...4_000)
    victim.path.faultyUntil = cluster.later(40_000...60_000)
    pass(cluster.random.within(8_000...14_000))
    if cluster.random.oneIn(2) { cluster.failOver(lane, endsFormer: true) }
    pass(cluster.random.below(20_000))
  }

  /// A worker with a longer lease arrives unknown to the caller, and then the lane freezes.
  private func deployDuringIsolation() {
    killWorkers { _ in true }
    victim.call(taking: 60_000)
    pass(1_000)
    victim.path.faultyUntil = cluster.later(40_000...60_000)
    for region in LaneCluster.regions { startWorker(in: region, lease: 40_000) }
    pass(cluster.random.within(5_000...14_000))
    cluster.freeze(lane, until: cluster.later(10_000...40_000))
    pass(cluster.random.below(20_000))
  }

  /// Only a worker that knows no lanes is left for the calls that wait in one.
  private func runOldWorker() {
    killWorkers { _ in true }
    pass(2_000)
    let call = victim.call(taking: 0)
    startWorker(in: victim.region, isOld: true)
    expect(within: 20_000, "an older worker has not got a lane's call") { call.hasEnded }
    for region in LaneCluster.regions { startWorker(in: region) }
  }

  // MARK: random faults

  private func disturb() {
    func every(seconds: Int) -> Bool { cluster.random.oneIn(seconds * 50) }
    admin.advance(cluster.mainOwner, ledger, isCalm: false, at: cluster.now)
    if every(seconds: 1) {
      let work = cluster.random.below(cluster.random.pick([100, 100, 3_000, 40_000]))
      let caller = cluster.random.pick(callers + [victim] + guests)
      // Most options take a call to the main queue, so some calls have none.
      if cluster.random.oneIn(3) {
        caller.call(taking: work)
      } else {
        caller.callWithOptions(taking: work)
      }
    }
    if every(seconds: 2), !cluster.network.links.isEmpty {
      cluster.random.pick(cluster.network.links).isGivenUp = true
    }
    if every(seconds: 8) {
      cluster.random.pick(callers.map(\.process) + workers.map(\.process)).resetConnections()
    }
    if every(seconds: 20) {
      let intake: LaneIntake = cluster.random.pick([.diverting, .draining])
      cluster.closure = (victim.region, intake, cluster.later(0...8_000))
    }
    if every(seconds: 15) { cluster.failOver(lane) }
    if every(seconds: 60) { cluster.failOver(lane, to: SimLog()) }
    if every(seconds: 30) { cluster.failOver(lane.main, endsFormer: true) }
    if every(seconds: 30) { cluster.freeze(lane, until: cluster.later(0...40_000)) }
    if every(seconds: 12) { replaceWorkers(in: cluster.random.pick(LaneCluster.regions)) }
    if every(seconds: 10) {
      let path = cluster.random.pick(callers.map(\.path) + workers.map(\.process.lanePath))
      path.lag = .milliseconds(Int64(cluster.random.below(25_000)))
      path.deafFrom = cluster.later(0...20_000)
      path.faultyUntil = cluster.later(0...40_000)
    }
  }

  private func recover() {
    cluster.isCalm = true
    killWorkers(where: \.process.predatesLanes)
    // No fault lasts longer.
    pass(50_000, each: { admin.advance(cluster.mainOwner, ledger, isCalm: true, at: cluster.now) })
    if ledger.releasesDisagree
      || ledger.releases.contains(where: { $0.isBroken || $0.config != $0.unhindered.config })
    {
      for worker in workers { worker.program.drain() }
      for region in LaneCluster.regions { startWorker(of: ledger.finalRelease, in: region) }
      pass(10_000)
    }
    expect(within: 180_000, "calls have no outcome") { areCallsOver }
  }
}
