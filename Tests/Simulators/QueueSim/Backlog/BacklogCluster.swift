import Base
import ChannelMessages
import Queue
import Seeded

/// The queue of a `BacklogWorld` with its clients. Its owner crashes a few times, and its log stalls.
final class BacklogCluster {
  private static let step = Interval.milliseconds(10)
  /// Steps, after which a wait is a violation.
  private static let timeout = 20_000

  var random: SimRandom
  var now = Now(monotonic: .zero + .seconds(100), wall: .zero + .seconds(1_800_000_000))
  /// No owner crashes.
  var isCalm = true
  var diskSpace = DiskSpace.enough
  let log = SimLog()
  let worker = BacklogWorker()
  private(set) var callers: [BacklogCaller] = []
  private(set) var owner: SimOwner
  private(set) var failovers = 0
  private(set) var violation: String?
  private let setup: QueueSetup
  private let trace: ((String) -> Void)?
  /// The crashes that the present wait may still have.
  private var crashesLeft = 0

  init(_ setup: QueueSetup, seed: UInt64, trace: ((String) -> Void)?) {
    self.setup = setup
    self.trace = trace
    random = SimRandom(seed: seed)
    owner = SimOwner(log, setup, at: now, &random)
    attachClients()
    expect("the queue exists") { owner.engine.exists }
    callers = zip(["acme", "acme", "globex"], BacklogCaller.plainShare...).map(BacklogCaller.init)
    failOver()
    isCalm = false
  }

  var rows: [[UInt8]: QueueCall] { owner.limits.rows }
  var facts: QueueFacts { owner.engine.facts(at: now) }

  func violate(_ text: String?) { violation = violation ?? text }

  func skip(_ time: Interval) { now = Now(monotonic: now.monotonic + time, wall: now.wall + time) }

  /// Runs until a condition holds for a loaded queue whose entries are all committed.
  func expect(_ goal: String, _ isReached: () -> Bool) {
    note("waiting until \(goal)")
    crashesLeft = isCalm ? 0 : random.below(3)
    for _ in 0..<Self.timeout where violation == nil {
      advance()
      if owner.engine.isLoaded, owner.uncommitted.isEmpty, isReached() { return }
    }
    violate("timeout while waiting until \(goal)")
  }

  /// Gives a command to each new owner, until one has carried it out.
  func command(_ goal: String, _ begin: (SimOwner) -> Void, until isDone: (SimOwner) -> Bool) {
    var asked: SimOwner?
    expect(goal) {
      if exchange(&asked, with: owner) !== owner { begin(owner) }
      return isDone(owner)
    }
  }

  func failOver() {
    note("a failover")
    owner.depose(keeping: random.below(owner.uncommitted.count + 1))
    owner = SimOwner(log, setup, at: now, &random)
    failovers += 1
    skip(Self.step)
    attachClients()
  }

  private func attachClients() {
    owner.audits.order = OrderAudit(rows, checksTurns: setup.sizes.callerLines > 1)
    worker.attach(open(QueueClient(tenant: "acme")), at: now.monotonic)
    for caller in callers { caller.attach(open(caller.client)) }
  }

  private func open(_ client: QueueClient) -> SimStream {
    let stream = SimStream(id: UInt64(owner.streams.count + 1), client: client)
    owner.streams.append(stream)
    return stream
  }

  private func advance() {
    if crashesLeft > 0, random.oneIn(owner.engine.isLoaded ? 200 : 8) {
      crashesLeft -= 1
      failOver()
    }
    skip(Self.step)
    if owner.engine.diskSpace != diskSpace { owner.setDiskSpace(diskSpace, at: now) }
    let ticks = now.monotonic.nanoseconds % (Limits.queueTickMilliseconds * 1_000_000) == 0
    violate(owner.advance(at: now, ticks: ticks, isCalm: isCalm, &random))
    worker.advance(at: now.monotonic)
    violate(worker.violation)
    for caller in callers { caller.advance() }
  }

  private func note(_ event: String) {
    guard let trace, violation == nil else { return }
    let time = now.monotonic.nanoseconds / 1_000_000
    trace("\(time) ms: \(event); entries \(log.sequences), \(TurnGauges(of: owner.engine))")
  }
}
