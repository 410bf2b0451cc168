import Base
import Calls
import ChannelMessages
package import Queue
import Seeded

/// A queue's real engine, and real callers and workers, on a simulated log and network. Each seed has two episodes.
///
/// In the *storm*, owners crash and are cut off while they still run, streams break and stall, and workers and callers die. It
/// checks safety. In *production* the relay is healthy, but workers freeze, hang, crash on an input and are redeployed, a caller
/// floods, and the clock steps. There a `ScheduleAudit` also checks liveness and fairness.
///
/// Every fourth seed has a third episode, `Deployments`.
package struct QueueWorld {
  package struct Outcome {
    package var calls = 0
    package var results = 0
    package var attempts = 0
    package var failovers = 0
    package var violation: String?
  }

  static let name = QueueName("acme/echo")!
  static let step = Interval.milliseconds(10)
  var random: SimRandom
  var now = Now(monotonic: .zero + .seconds(100), wall: .zero + .seconds(1_800_000_000))
  var outcome = Outcome()
  let log: SimLog
  /// The last one owns the log; the others are cut off, and do not know.
  var owners: [SimOwner] = []
  var workers: [SimWorker] = []
  var callers: [SimCaller] = []
  /// By id.
  var calls: [[UInt8]: SimCall] = [:]
  /// The number of the call that each group has started last.
  var newestOfGroup: [UInt64: Int] = [:]
  /// The skill's limit.
  var attempts: UInt32 = 100
  var audit: ScheduleAudit?
  private var lastStream: UInt64 = 0
  private let fault: QueueFault?
  /// The faults of the episode are over.
  var isCalm = false
  var isStormy: Bool { audit == nil }
  /// The faults that production has once, so that they cannot use up the attempts of a harmless call.
  private var hasFrozen = false
  private var hasFlooded = false
  /// Nothing makes an owner that is cut off write to its log, so it notices last of all.
  private(set) var sparesFormerOwners = false

  package static func run(seed: UInt64, fault: QueueFault? = nil) -> Outcome {
    var storm = QueueWorld(random: SimRandom(seed: seed), log: SimLog(), fault: fault)
    storm.sparesFormerOwners = seed % 4 == 1
    // An owner that is cut off goes unnoticed for longest when calls are rare.
    storm.run(calls: seed % 2 == 0 ? 40 : 6, workers: 4, tenants: ["acme", "acme", "acme"])
    if storm.outcome.violation == nil { storm.checkSpace() }
    var production = QueueWorld(
      random: storm.random, outcome: storm.outcome, log: SimLog(), fault: fault)
    production.audit = ScheduleAudit()
    production.attempts = seed % 4 == 0 ? 1 : 4
    production.run(calls: 30, workers: 1 + Int(seed % 3), tenants: ["acme", "acme", "globex"])
    guard seed % 4 == 3, production.outcome.violation == nil else { return production.outcome }
    var deployments = Deployments(
      QueueWorld(
        random: production.random, outcome: production.outcome, log: SimLog(), fault: fault))
    return deployments.run()
  }

  private mutating func run(calls count: Int, workers: Int, tenants: [String]) {
    failOver()
    owners.last?.audit = audit
    for _ in 0..<workers { startWorker() }
    for (index, tenant) in tenants.enumerated() {
      callers.append(SimCaller(tenant, share: UInt64(index + 1), id: random.next() | 1))
    }
    var left = count
    var calmSince = Instant.distantFuture
    while outcome.violation == nil {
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
      advance()
      guard isCalm else { continue }
      if callers.allSatisfy(\.open.isEmpty) { return }
      if now.monotonic - calmSince > .minutes(3) {
        violate("calls have no result after three calm minutes")
      }
    }
  }

  mutating func advance() {
    now = Now(monotonic: now.monotonic + Self.step, wall: now.wall + Self.step)
    let ticks = now.monotonic.nanoseconds % (Limits.queueTickMilliseconds * 1_000_000) == 0
    for owner in owners {
      if let violation = owner.advance(at: now, ticks: ticks, isCalm: isCalm || !isStormy, &random)
      {
        violate(violation)
      }
    }
    if owners.count > 1, random.oneIn(isCalm && !sparesFormerOwners ? 20 : 400) {
      owners.removeFirst().crash()
    }
    for worker in workers { advance(worker, ticks: ticks) }
    for caller in callers { advance(caller, ticks: ticks) }
    if ticks { audit?.checkLiveness(at: now) }
    if let violation = audit?.violation { violate(violation) }
    var held: Set<Int> = []
    var groups: Set<UInt64> = []
    for worker in workers where worker.condition != .frozen {
      for job in worker.jobs.values {
        if !held.insert(job.call.number).inserted { violate("two workers hold one call") }
        if job.call.isGrouped, !groups.insert(job.call.affinity).inserted {
          violate("two calls of a group run at once")
        }
      }
    }
  }

  mutating func violate(_ text: String) { outcome.violation = outcome.violation ?? text }

  /// All that is left in the end is the configuration, once the results' time is over.
  private mutating func checkSpace() {
    workers = []
    callers = []
    failOver()
    for _ in 0..<8 {
      now.wall = now.wall + .minutes(240)
      failOver()
      for _ in 0..<150 { advance() }
    }
    let facts = owners.last!.engine.facts(at: now)
    if facts.waiting + facts.running + facts.finished + facts.dead > 0 {
      violate("calls are left: \(facts)")
    }
    if log.bytes > 2 * Limits.queueSlackBytes { violate("the log keeps \(log.bytes) bytes") }
    if owners.last!.engine.config.identity.isEmpty { violate("the configuration is lost") }
  }

  // MARK: faults

  private mutating func disturb() {
    if sparesFormerOwners, owners.count > 1 {
      let worker = random.pick(workers)
      if worker.jobs.isEmpty, random.oneIn(20) { worker.stream?.isBroken = true }
      return
    }
    if random.oneIn(250) { failOver() }
    if random.oneIn(100) { random.pick(workers).stream?.isBroken = true }
    if random.oneIn(100) { random.pick(callers).stream?.isBroken = true }
    if random.oneIn(200) {
      random.pick(workers).stream?.stalledUntil =
        now.monotonic + .milliseconds(Int64(random.below(4_000)))
    }
    if random.oneIn(200) {
      afflict(random.pick([.crashed, .crashed, .crashed, .frozen, .hung, .draining]))
    }
    if random.oneIn(300) { restartCaller(at: random.below(callers.count)) }
  }

  private mutating func disturbProduction() {
    if random.oneIn(100) { random.pick(workers).stream?.isBroken = true }
    if random.oneIn(500) { afflict(random.pick([.hung, .draining, .draining])) }
    if random.oneIn(800), !exchange(&hasFrozen, with: true) { afflict(.frozen) }
    if random.oneIn(1_500) { now.wall = now.wall + .minutes(60) }
    if random.oneIn(500), !exchange(&hasFlooded, with: true) {
      let flooder = random.pick(callers)
      for _ in 0..<30 { submit(from: flooder) }
    }
  }

  private mutating func afflict(_ condition: SimWorker.Condition) {
    let worker = random.pick(workers)
    guard worker.condition == .healthy else { return }
    let longest = condition == .frozen || condition == .hung ? 8_000 : 500
    worker.become(condition, for: random.below(longest), at: now.monotonic)
  }

  /// A new owner reads what is committed, and any prefix of what is not.
  mutating func failOver() {
    if let old = owners.last {
      old.depose(keeping: random.below(old.uncommitted.count + 1))
      if sparesFormerOwners { for caller in callers { caller.stream?.isBroken = true } }
      if isCalm || !sparesFormerOwners && random.oneIn(2) { owners.removeLast().crash() }
      outcome.failovers += 1
    }
    do throws(Fault) {
      owners.append(try SimOwner(log, firstLease: random.next(), at: now, fault: fault))
    } catch {
      violate("\(error)")
    }
  }

  /// A stream to the owner, or now and then to one that is cut off.
  mutating func connect(as tenant: String) -> SimStream {
    lastStream += 1
    let stream = SimStream(
      id: lastStream, client: QueueClient(tenant: tenant), heardAt: now.monotonic)
    let reachesOwner = isCalm || sparesFormerOwners || !random.oneIn(4)
    (reachesOwner ? owners.last : random.pick(owners))?.streams.append(stream)
    return stream
  }
}
