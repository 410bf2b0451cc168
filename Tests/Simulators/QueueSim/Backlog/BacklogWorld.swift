import Activity
import AdminMessages
import Base
import ChannelMessages
package import Queue
import Seeded

/// A backlog that has more jobs than a turn may handle. It meets one `Fate`, and the rest of it is worked off and expires.
///
/// `SimOwner` bounds the work of each turn, and `OrderAudit` checks each start. The clients use no SDK, so a job is cheap.
///
/// Exactly the remaining jobs must succeed, each with its own request. The number of calls in memory must follow from the
/// lines and not from the backlog, and memory and log must be free at the end. A queue without memory must refuse a new job
/// with `overloaded`. The owner may crash in each phase, except while it corrects the deadlines or has to refuse a job.
package final class BacklogWorld {
  private enum Fate: CaseIterable {
    case purge, retry, expiry, delay, clockStep, purgeOfFailures
  }

  private let setup: QueueSetup
  private let cluster: BacklogCluster
  private let jobCount: Int
  private var random: SimRandom
  private var lastJob: UInt64 = 0

  package static func run(seed: UInt64, fault: QueueFault? = nil, trace: ((String) -> Void)? = nil)
    -> QueueWorld.Outcome
  {
    let world = BacklogWorld(seed: seed, fault: fault, trace: trace)
    let fate = Fate.allCases[Int(seed % UInt64(Fate.allCases.count))]
    trace?("\(fate) of \(world.jobCount) jobs with \(world.setup.sizes)")
    var outcome = QueueWorld.Outcome()
    world.fill(for: fate)
    world.inspect()
    world.workOff(world.apply(fate))
    outcome.attempts = world.cluster.rows.values.reduce(0) { $0 + Int($1.attempts + $1.uncounted) }
    if seed % 5 == 0 { world.runSessions() }
    world.expireAll()
    outcome.calls = world.jobCount
    outcome.failovers = world.cluster.failovers
    outcome.digest = world.cluster.random.next()
    outcome.marks = world.setup.marks
    outcome.violation = world.cluster.violation
    return outcome
  }

  private init(seed: UInt64, fault: QueueFault?, trace: ((String) -> Void)?) {
    random = SimRandom(seed: seed)
    setup = QueueSetup(fault: fault, isSmall: true, &random)
    setup.sizes.hashMask = random.pick([.max, .max, 0x1ff])
    if random.oneIn(6) { setup.sizes.callerLines = 1 }
    jobCount = 3 * setup.turnLimit
    cluster = BacklogCluster(setup, seed: random.next(), trace: trace)
  }

  private var jobs: [BacklogJob] { cluster.callers.flatMap(\.stored) }

  private func nextJob() -> BacklogJob {
    lastJob += 1
    return BacklogJob(number: lastJob)
  }

  private func awaitCallers() {
    cluster.expect("the callers have their answers") { cluster.callers.allSatisfy(\.isIdle) }
  }

  // MARK: the backlog

  private func fill(for fate: Fate) {
    let groupCount = random.pick([1, 3, 20])
    let groupedTenths = random.pick([0, 3, 9])
    for _ in 0..<jobCount {
      let caller = random.pick(cluster.callers)
      var job = nextJob()
      if fate == .expiry, !random.oneIn(5) { job.timeoutMilliseconds = 1_800_000 }
      if caller.share != BacklogCaller.plainShare {
        if random.below(10) < groupedTenths {
          job.group = caller.share << 8 + UInt64(random.below(groupCount))
        }
        if random.oneIn(5) { job.delayMilliseconds = UInt64(random.below(10_000)) }
        if fate == .delay, !random.oneIn(5) { job.delayMilliseconds += 1_800_000 }
      }
      caller.submit(job)
    }
    awaitCallers()
    if jobs.count != jobCount { cluster.violate("\(jobs.count) of \(jobCount) jobs are stored") }
  }

  private func inspect() {
    change(.count, selectsWaiting: true, of: random.pick([nil, "globex"]))
    if random.oneIn(2) { cluster.failOver() }
    listOpenJobs()
    checkMemory()
    if random.oneIn(3) { exhaustMemory() }
    if random.oneIn(4) { cluster.diskSpace = .short }
  }

  /// Each group may keep the front of a line of its own, and its route.
  private func checkMemory() {
    let lineCount = 10 + Set(jobs.map(\.group)).count
    let most = lineCount * (setup.sizes.frontCalls + 2) + 4 * setup.sizes.pageCalls.upperBound
    cluster.expect("at most \(most) calls are in memory") {
      TurnGauges(of: cluster.owner.engine).residentCalls <= most
    }
    cluster.violate(
      StoredState.check(
        cluster.owner.engine, against: cluster.log, rows: cluster.rows, at: cluster.now))
  }

  /// The level lasts until the next failover, and must not hold up the stored jobs.
  private func exhaustMemory() {
    cluster.isCalm = true
    cluster.owner.setMemory(.exhausted, at: cluster.now)
    let job = nextJob()
    cluster.callers[0].submit(job)
    awaitCallers()
    let answer = cluster.callers[0].answers[job.number]
    if answer?.code != "overloaded" || answer?.retryAfterMs == 0 {
      cluster.violate("a queue without memory does not refuse a job")
    }
    cluster.isCalm = false
  }

  // MARK: operators

  private func change(
    _ kind: JobChange.Kind, selectsWaiting: Bool = false, of tenant: String? = nil
  ) {
    cluster.command("a \(kind) has ended") { owner in
      owner.begin(JobChange(kind, selectsWaiting: selectsWaiting, of: tenant), at: cluster.now)
      // These questions page calls in during the change.
      for caller in cluster.callers {
        for _ in 0..<10 { caller.send(random.pick(caller.stored).request(.status)) }
      }
    } until: {
      $0.audits.change == nil
    }
  }

  private func search(_ query: PageQuery) -> PagedRows {
    cluster.command("a search has ended") {
      $0.search(query, at: cluster.now)
    } until: {
      $0.found != nil
    }
    return cluster.owner.found ?? PagedRows()
  }

  /// A search may miss the calls that move meanwhile, as delayed ones do.
  private func listOpenJobs() {
    let selection = try! CallSelection(AdminCallFilter(state: "open", limit: UInt32(jobCount / 2)))
    let paged = search(.calls(selection))
    let listed = Set(cluster.owner.engine.calls(selection, paged: paged, at: cluster.now).map(\.id))
    if listed.count < selection.limit * 3 / 4 {
      cluster.violate("a list of \(selection.limit) open calls has \(listed.count)")
    }
  }

  private func listDeadLetters() {
    let count = cluster.facts.dead
    let paged = search(.deadLetters(atMost: count))
    let listed = cluster.owner.engine.deadLetters(atMost: count, paged: paged)
    if listed.isEmpty || listed.contains(where: { $0.state != .dead || cluster.rows[$0.id] != $0 })
    {
      cluster.violate("the list of dead letters is wrong")
    }
  }

  // MARK: fates

  /// Returns the jobs that have to succeed.
  private func apply(_ fate: Fate) -> [BacklogJob] {
    switch fate {
    case .purge:
      if random.oneIn(2) { cluster.worker.slots = 2 }
      change(.purge, selectsWaiting: true, of: "acme")
      return jobs.filter { cluster.rows[$0.id]?.code != "cancelled" }
    case .retry:
      failAll()
      change(.retry)
    case .purgeOfFailures:
      failAll()
      change(.purge, of: "acme")
      change(.retry)
      return cluster.callers[2].stored
    case .expiry:
      cluster.skip(.minutes(60))
      let lasting = jobs.filter { $0.timeoutMilliseconds > 3_600_000 }
      cluster.expect("the jobs have expired") { cluster.facts.waiting == lasting.count }
      return lasting
    case .delay:
      if random.oneIn(2) { cluster.skip(.minutes(30)) } else { runPlainJobsFirst() }
    case .clockStep: stepClock()
    }
    return jobs
  }

  private func runPlainJobsFirst() {
    cluster.worker.slots = 16
    var left = jobs.filter { $0.group == 0 && $0.delayMilliseconds == 0 }
    cluster.expect("the jobs without a delay have run") {
      while let job = left.last, cluster.rows[job.id]?.state == .done { left.removeLast() }
      return left.isEmpty && cluster.facts.running == 0
    }
    cluster.skip(.minutes(30))
  }

  private func failAll() {
    cluster.worker.isBroken = true
    runJobs()
    cluster.worker.isBroken = false
    cluster.worker.slots = random.pick([0, 16])
    listDeadLetters()
  }

  /// The step exceeds each job's timeout. Only the owner that has seen it can correct the times in the log.
  private func stepClock() {
    cluster.isCalm = true
    cluster.now.wall = cluster.now.wall + .minutes(48 * 60)
    let time = cluster.now.wall.nanoseconds / 1_000_000
    var left = jobs
    cluster.expect("the deadlines are corrected") {
      while let job = left.last, cluster.rows[job.id]?.untilUnixMs ?? 0 > time { left.removeLast() }
      return left.isEmpty
    }
    cluster.isCalm = false
    cluster.failOver()
  }

  // MARK: the end

  private func runJobs() {
    cluster.worker.slots = random.pick([8, 32])
    cluster.expect("all jobs have run") { !cluster.owner.engine.hasOpenCalls }
  }

  private func workOff(_ expected: [BacklogJob]) {
    runJobs()
    cluster.diskSpace = .enough
    let succeeded = cluster.rows.values.filter { $0.state == .done && $0.outcome == .unspecified }
    let ids = Set(expected.map(\.id))
    if Set(succeeded.map(\.id)) != ids {
      cluster.violate("\(succeeded.count) jobs have succeeded, not \(expected.count)")
    }
    checkMemory()
    for caller in cluster.callers {
      let sample = caller.stored.filter { random.oneIn(20) && ids.contains($0.id) }
      sample.forEach(caller.fetch)
      awaitCallers()
      for job in sample where caller.answers[job.number]?.piece != job.output {
        cluster.violate("job \(job.number) has another result")
      }
    }
  }

  /// One caller's paged jobs wait for a missing worker, for any worker, and for one that retires. No kind holds up another.
  private func runSessions() {
    let missing: UInt64 = 13
    var kinds: [UInt64: [BacklogJob]] = [:]
    func expect(_ address: UInt64, _ goal: String, _ isReached: (QueueCall) -> Bool) {
      var left: [BacklogJob] = kinds[address] ?? []
      cluster.expect("the jobs for address \(address) \(goal)") {
        while let job = left.last, cluster.rows[job.id].map(isReached) == true { left.removeLast() }
        return left.isEmpty
      }
    }
    cluster.worker.isRetiring = true
    cluster.worker.slots = 2
    cluster.worker.controlSlots = random.pick([0, 4])
    cluster.failOver()
    for _ in 0..<jobCount {
      var job: BacklogJob = nextJob()
      job.address = random.pick([0, missing, BacklogWorker.address])
      job.isControl = random.oneIn(3)
      kinds[job.address, default: []].append(job)
      cluster.callers[1].submit(job)
    }
    expect(BacklogWorker.address, "have run") { $0.state == .done }
    expect(missing, "have failed") { $0.code == "worker_gone" && $0.cause == .unstarted }
    expect(0, "wait") { $0.state == .waiting }
    checkMemory()
    cluster.worker.isRetiring = false
    runJobs()
  }

  private func expireAll() {
    cluster.expect("the callers have left their jobs") {
      cluster.owner.streams.allSatisfy(\.inputs.isEmpty)
    }
    cluster.skip(.minutes(8 * 24 * 60))
    cluster.expect("all jobs have expired") { cluster.rows.isEmpty }
    cluster.expect("memory and disk are free") {
      cluster.owner.engine.memoryBytes < 16 << 10
        && cluster.facts.bytes < 2 * Limits.queueSlackBytes
    }
    if cluster.log.bytes > 3 * Limits.queueSlackBytes {
      cluster.violate("the log keeps \(cluster.log.bytes) bytes")
    }
  }
}
