import Base
import ChannelMessages
package import Queue
import Seeded

/// Jobs that stream, save and ask, while their queue pages, compacts and fails over, and an operator retries the failed ones.
///
/// `StagedWorker` checks each state and answer, `AnsweringCaller` each result, and `SimOwner` each load against a full replay.
///
/// Each lease must get one whole state, no older than the last confirmed one. Each question must accept one answer, which
/// the handler gets. A reader that comes and goes must never get a spliced result.
package final class QuestionWorld {
  private static let step: Interval = .milliseconds(10)
  private static let jobCount: UInt64 = 24
  /// The steps after which a wait is a violation.
  private static let timeout: Int = 60_000

  private let setup: QueueSetup
  private let log: SimLog = SimLog()
  private let worker: StagedWorker = StagedWorker()
  private var submitter: BacklogCaller?
  private let reader: AnsweringCaller
  private var owner: SimOwner
  private var random: SimRandom
  private var now: Now = Now(
    monotonic: .zero + .seconds(100), wall: .zero + .seconds(1_800_000_000))
  private var outcome: QueueWorld.Outcome = QueueWorld.Outcome()

  package static func run(seed: UInt64, fault: QueueFault? = nil) -> QueueWorld.Outcome {
    QuestionWorld(seed: seed, fault: fault).run()
  }

  private init(seed: UInt64, fault: QueueFault?) {
    random = SimRandom(seed: seed)
    setup = QueueSetup(fault: fault, isSmall: true, &random)
    owner = SimOwner(log, setup, at: now, &random)
    reader = AnsweringCaller(
      of: (1...Self.jobCount).map { BacklogJob(number: $0, group: $0 % 5 <= seed % 3 ? $0 % 5 : 0) }
    )
  }

  private func run() -> QueueWorld.Outcome {
    worker.attach(openStream(), at: now.monotonic)
    expect("the queue exists", isCalm: true) { owner.engine.exists }
    let caller: BacklogCaller = BacklogCaller(of: "acme", share: 2)
    submitter = caller
    failOver()
    reader.open.forEach(caller.submit)
    expect("the jobs are stored", isCalm: true) { caller.isIdle }
    expect("all jobs have their results", isCalm: false) { reader.isIdle }
    if worker.answers != reader.winners {
      violate("a handler has got an answer that its caller takes for refused")
    }
    outcome.attempts = owner.limits.rows.values.reduce(0) { $0 + Int($1.attempts + $1.uncounted) }
    skip(.minutes(8 * 24 * 60))
    expect("the disk is free", isCalm: true) {
      owner.limits.rows.isEmpty && log.bytes < 3 * Limits.queueSlackBytes
    }
    outcome.calls = Int(Self.jobCount)
    outcome.digest = random.next()
    outcome.marks = setup.marks
    return outcome
  }

  private func expect(_ goal: String, isCalm: Bool, _ isReached: () -> Bool) {
    for _ in 0..<Self.timeout where outcome.violation == nil {
      if !isCalm, random.oneIn(400) { failOver() }
      advance(isCalm: isCalm)
      if owner.engine.isLoaded, owner.uncommitted.isEmpty, isReached() { return }
    }
    violate("timeout while waiting until \(goal)")
  }

  private func advance(isCalm: Bool) {
    skip(Self.step)
    let ticks: Bool = now.monotonic.nanoseconds % (Limits.queueTickMilliseconds * 1_000_000) == 0
    violate(owner.advance(at: now, ticks: ticks, isCalm: isCalm, &random))
    worker.advance(at: now.monotonic, &random)
    submitter?.advance()
    reader.advance(&random)
    violate(worker.violation ?? reader.violation)
    guard ticks, owner.engine.isLoaded else { return }
    checkRows()
    if owner.audits.change == nil, random.oneIn(20) { owner.begin(JobChange(.retry), at: now) }
  }

  private func checkRows() {
    let rows: [QueueCall] = Array(owner.limits.rows.values)
    let parked: [QueueCall] = rows.filter(\.isParked)
    if owner.engine.facts(at: now).asking != parked.count {
      violate("the queue miscounts its asking calls")
    }
    for row in rows
    where row.state == .leased && row.place != 0
      && parked.contains(where: { $0.affinity == row.affinity })
    {
      violate("a job runs while another job of its group is asking")
    }
  }

  private func failOver() {
    owner.depose(keeping: random.below(owner.uncommitted.count + 1))
    owner = SimOwner(log, setup, at: now, &random)
    outcome.failovers += 1
    skip(Self.step)
    worker.attach(openStream(), at: now.monotonic)
    submitter?.attach(openStream())
    reader.attach(openStream())
  }

  private func openStream() -> SimStream {
    let stream: SimStream = SimStream(
      id: UInt64(owner.streams.count + 1), client: QueueClient(tenant: "acme"))
    owner.streams.append(stream)
    return stream
  }

  private func skip(_ time: Interval) {
    now = Now(monotonic: now.monotonic + time, wall: now.wall + time)
  }

  private func violate(_ text: String?) { outcome.violation = outcome.violation ?? text }
}
