import Base
import CallSim
import ChannelMessages
import Seeded

/// Episodes in which the queue's features meet on a healthy relay, so that a user can say when each job has to be done.
struct LawEpisodes {
  private let world: QueueWorld
  private let caller: CallerProgram
  private var release: Release
  private var time: Instant { world.now.monotonic }

  init(_ world: QueueWorld) {
    self.world = world
    release = world.ledger.releases[0].unhindered
    release.config.keepSeconds = 3_600
    release.config.maxAttempts = 5
    release.attemptTimeout = nil
    release.slots = world.random.pick([8, 16, 32])
    world.isCalm = true
    world.failOver()
    caller = world.addCaller()
  }

  mutating func run() {
    switch world.random.below(4) {
    case 0: runCrashes()
    case 1: runBreakdown()
    case 2: runHeldGroup()
    default: runStall()
    }
  }

  /// A worker is killed under harmless jobs, for reasons of its own. The suspicion against those jobs ends.
  private func runCrashes() {
    let work = world.random.pick([2_000, 5_000])
    let jobs = (0..<release.slots).map { _ in submit(work: 600_000) }
    for _ in 0..<world.random.within(1...3) {
      let worker = startWorker()
      wait(.seconds(60), for: "all interrupted jobs to run") {
        worker.program.runningCalls.count == jobs.count
      }
      worker.become(.crashed, at: time)
    }
    for job in jobs { job.work = .milliseconds(Int64(work)) }
    startWorker()
    // The lease ends, the jobs stay apart for ten seconds, and then twice as many run in each round.
    wait(
      .milliseconds(Int64(Int(release.leaseMilliseconds) + 11_000 + 6 * work)),
      for: "the interrupted jobs"
    ) {
      jobs.allSatisfy(\.hasResult)
    }
  }

  /// One of two workers begins to fail. Its groups leave it, and no job uses up its attempts there.
  private mutating func runBreakdown() {
    release.retriesErrors = world.random.oneIn(2)
    release.retryMilliseconds = 50
    let workers = [startWorker(), startWorker()]
    let groups = release.retriesErrors ? world.random.within(1...12) : 12
    for round in 0..<8 {
      workers[0].program.hasBrokenDown = round > 0
      let jobs = (1...groups).map { submit(group: $0, work: 20) }
      wait(.seconds(10), for: "a round of grouped jobs") { jobs.allSatisfy(\.hasEnded) }
    }
    let failed = world.owners[0].limits.rows.values.count(where: \.isFailedJob)
    if failed > (release.retriesErrors ? 0 : groups + 2) {
      world.violate("\(failed) jobs of \(groups) groups fail beside a sound worker")
    }
  }

  /// The jobs behind a delayed one fill their own group's backlog, and no other's.
  private mutating func runHeldGroup() {
    release.config.maxWaiting = UInt32(world.random.within(1...20))
    startWorker()
    var delayed = CallChoices(isKeyed: true)
    delayed.delay = .minutes(10)
    submit(delayed, group: 1, work: 20)
    for _ in 0..<release.config.maxWaiting { submit(group: 1, work: 20) }
    pass(.seconds(1))
    let other = submit(group: world.random.pick([nil, 2]), work: 20)
    wait(.seconds(2), for: "a job beside a delayed group") { other.hasResult }
  }

  /// A worker, its program or its network stalls under a rate. `HandlerPace` judges the starts.
  private mutating func runStall() {
    release.config.rate = world.random.pick([2.5, 4, 8])
    release.leaseMilliseconds = 10_000
    let worker = startWorker()
    let jobs = (0..<Int(8 * release.config.rate)).map { _ in submit(work: 20) }
    pass(.seconds(1))
    let stall = world.random.within(500...4_000)
    switch world.random.below(3) {
    case 0: worker.process.stalledUntil = time + .milliseconds(Int64(stall))
    case let kind: worker.become(kind == 1 ? .frozen : .hung, for: stall, at: time)
    }
    wait(.seconds(15), for: "the jobs of a paced skill") { jobs.allSatisfy(\.hasResult) }
  }

  @discardableResult
  private func startWorker() -> SimWorker {
    let worker = world.startWorker(of: release)
    // With terms of its own, it is not restarted.
    worker.release = SimRelease(1)
    wait(.seconds(5), for: "a worker") { worker.program.isReady }
    return worker
  }

  @discardableResult
  private func submit(
    _ choices: CallChoices = CallChoices(isKeyed: true), group: Int? = nil, work: Int
  ) -> SimCall {
    var choices = choices
    if let group { choices.join(group: UInt64(group)) }
    let call = world.ledger.makeCall(choices, at: time)
    call.work = .milliseconds(Int64(work))
    caller.start(call)
    return call
  }

  private func pass(_ pause: Interval) {
    let end = time + pause
    while time < end { world.advance() }
  }

  private func wait(_ limit: Interval, for subject: String, until isDone: () -> Bool) {
    let end = time + limit
    while time < end, !isDone(), world.ledger.violation == nil { world.advance() }
    if !isDone() { world.violate("a user waits too long for \(subject)") }
  }
}
