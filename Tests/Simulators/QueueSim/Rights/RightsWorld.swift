import Activity
import Base
import ChannelMessages
import Codec
package import Queue
import Rights
import Seeded

/// A paged backlog under changing policies, revocations, bans and rates. The queue gets only a few turns between two events, so
/// they meet its cancellations halfway.
package final class RightsWorld {
  private static let callers: [Party] = [
    Party(tenant: "acme", name: "ada"), Party(tenant: "acme", name: "bob"),
    Party(tenant: "globex", name: "ada"), Party(tenant: "globex", name: "eve"),
  ]

  private let setup: QueueSetup
  private let audit: RightsAudit = RightsAudit()
  private var random: SimRandom
  private var now: Now = Now(
    monotonic: .zero + .seconds(100), wall: .zero + .seconds(1_800_000_000))
  private var host: InstantHost
  private var known: KnownRights = KnownRights()
  private var rules: SimRights = SimRights()
  /// The tables so far. A new owner begins with any of them.
  private var tables: [RightsTable] = [RightsTable()]
  /// Numbers the streams, the jobs and the times of issue.
  private var lastNumber: UInt64 = 0
  private var worker: UInt64 = 0
  private var failovers: Int = 0

  package static func run(seed: UInt64, fault: QueueFault? = nil, trace: ((String) -> Void)? = nil)
    -> QueueWorld.Outcome
  {
    let world = RightsWorld(seed: seed, fault: fault)
    world.failOver()
    for _ in 0..<200 where world.audit.violation == nil {
      let event: String = world.step()
      trace?("\(event); \(world.rules), \(TurnGauges(of: world.host.engine))")
    }
    world.workOff()
    var outcome = QueueWorld.Outcome()
    outcome.calls = world.audit.rows.count
    outcome.attempts = world.audit.starts
    outcome.failovers = world.failovers
    outcome.digest = world.random.next() ^ world.host.log.last
    outcome.marks = world.setup.marks
    outcome.violation = world.audit.violation
    return outcome
  }

  private init(seed: UInt64, fault: QueueFault?) {
    random = SimRandom(seed: seed)
    setup = QueueSetup(fault: fault, isSmall: true, &random)
    host = InstantHost(SimLog(), of: QueueWorld.name, usesCheckpoint: true, at: now)
  }

  private func nextNumber() -> UInt64 {
    lastNumber += 1
    return lastNumber
  }

  /// Returns the event's name.
  private func step() -> String {
    let events: [(name: String, weight: Int, run: () -> Void)] = [
      ("submissions", 12, submit), ("work", 10, work), ("new rules", 4, changeRules),
      ("a retry", 1, retry), ("a failover", 1, failOver), ("a rest", 2, rest),
    ]
    let event = random.pick(events.flatMap { Array(repeating: $0, count: $0.weight) })
    event.run()
    tick(after: .milliseconds(100))
    return event.name
  }

  private func tick(after time: Interval) {
    _ = host.flush(within: random.within(1...6), at: now)
    now = Now(monotonic: now.monotonic + time, wall: now.wall + time)
    host.engine.receiveTick(at: now)
    _ = host.flush(within: 1, at: now)
    if TurnGauges(of: host.engine).pagedCalls > 0 { setup.marks.insert(.pageOut) }
    if let failure = host.failure { audit.violate("\(failure)") }
  }

  private func submit() {
    var party: Party = random.pick(Self.callers)
    let stream: UInt64 = nextNumber()
    party.issuedUnix = Int64(random.oneIn(4) ? 1 : stream)
    let client = QueueClient(
      tenant: party.tenant, agent: random.oneIn(2) ? party.name : "", party: party)
    host.engine.attach(stream, client, QueueRequest(kind: .open), at: now)
    for _ in 0..<random.within(1...12) {
      var job = BacklogJob(number: nextNumber())
      if random.oneIn(4) { job.group = UInt64(random.within(1...3)) }
      if random.oneIn(4) { job.delayMilliseconds = UInt64(random.below(10_000)) }
      audit.callers[job.id] = party
      for request in job.submission { host.engine.receive(request, from: stream, at: now) }
    }
    if random.oneIn(2) { host.engine.detach(stream, at: now) }
  }

  private func work() {
    if host.engine.identity(of: worker) == nil { startWorker() }
    let renewal = QueueRequest(kind: .renew, stamp: UInt64(now.monotonic.nanoseconds), slots: 6)
    host.engine.receive(renewal, from: worker, at: now)
    for lease in exchange(&host.responses, with: []) where lease.kind == .lease {
      let job = BacklogJob(number: BacklogJob.number(of: lease.id))
      host.engine.receive(
        BacklogWorker.answer(to: lease.tag, of: job, fails: random.oneIn(3)), from: worker, at: now)
    }
  }

  private func startWorker() {
    worker = nextNumber()
    let party = Party(tenant: "acme", name: "shop", issuedUnix: Int64(worker))
    audit.workers[worker] = party
    var open: QueueRequest = BacklogWorker.opening(slots: 6, at: now.monotonic)
    open.worker = worker
    open.milliseconds = 5_000
    var configuration: QueueRequest = BacklogWorker.configuration
    configuration.config?.callers = []
    host.engine.attach(worker, QueueClient(tenant: "acme", party: party), open, at: now)
    host.engine.receive(configuration, from: worker, at: now)
  }

  private func changeRules() {
    let names: [String] = Self.callers.map(\.text)
    switch random.below(8) {
    case 0, 1: rules.revoked[random.pick(names + ["acme/shop"])] = Int64(nextNumber())
    case 2: rules.revoked = [:]
    case 3, 4: rules.ban = random.pick([nil, nil, .suspended, .deleted])
    case 5: rules.listed = nil
    default:
      rules.listed = [:]
      for name in names where !random.oneIn(5) { rules.listed?[name] = random.pick([0, 0, 1, 4]) }
    }
    publish()
  }

  private func publish() {
    tables.append(rules.nextTable())
    known.receive(tables.last!)
    audit.receive(rules)
  }

  private func retry() {
    host.engine.change(.retry(JobSelection([.dead, .errored])), token: 0, at: now)
  }

  private func rest() {
    if !host.flush(within: 100_000, at: now) { audit.violate("the queue does not come to rest") }
    audit.checkRest()
  }

  private func failOver() {
    failovers += 1
    audit.noteFailover()
    known = KnownRights(isCurrent: false)
    known.receive(random.pick(tables), isCurrent: false)
    if random.oneIn(2) { publish() }
    host = InstantHost(
      host.log, of: QueueWorld.name, sizes: setup.sizes, usesCheckpoint: !random.oneIn(5),
      rights: known,
      fault: setup.fault, at: now)
    host.audit = { [unowned self] in
      if let row = try? QueueEntry(decoding: $0).call { audit.receive(row, at: now.monotonic) }
    }
    guard host.load(within: 100_000, at: now), host.failure == nil else {
      return audit.violate("a load fails")
    }
    startWorker()
  }

  /// Gives all rights back. Every job that is still open must then run.
  private func workOff() {
    rules.listed = Dictionary(uniqueKeysWithValues: Self.callers.map { ($0.text, 0) })
    rules.revoked = [:]
    rules.ban = nil
    publish()
    for _ in 0..<2_000 where host.engine.hasOpenCalls && audit.violation == nil {
      work()
      rest()
      tick(after: .milliseconds(500))
    }
    if host.engine.hasOpenCalls { audit.violate("an admitted job does not run") }
  }
}
