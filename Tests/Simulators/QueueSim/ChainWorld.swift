import Base
import CallSim
import ChannelMessages
package import Queue
import Seeded

/// Users' jobs with children and grandchildren, on the SDK's core and three queues that page, compact and fail over, while
/// workers die and stall.
///
/// A stopped job's descendants have a day left. So if nothing is open in the end, the last turns have stopped them. `ChainLedger`
/// checks ids, users, payments and reservations, and `ChainCaller` results and lists.
package final class ChainWorld {
  private static let step: Interval = .milliseconds(10)
  private static let orderCount: Int = 18

  private let setup: QueueSetup
  private let ledger: ChainLedger
  private let network: SimNetwork
  private var random: SimRandom
  private let logs: [SimLog] = ChainLedger.skills.map { _ in SimLog() }
  private var owners: [SimOwner] = []
  private var workers: [(level: Int, process: SimProcess)] = []
  private var doomed: [(process: SimProcess, end: Instant)] = []
  private var outcome: QueueWorld.Outcome = QueueWorld.Outcome()
  private var now: Now { network.now }

  package static func run(seed: UInt64, fault: QueueFault? = nil, trace: ((String) -> Void)? = nil)
    -> QueueWorld.Outcome
  {
    let world: ChainWorld = ChainWorld(seed: seed, fault: fault)
    world.ledger.trace = trace.map { trace in
      { [unowned world] in trace("\(world.now.monotonic.nanoseconds / 1_000_000) \($0)") }
    }
    return world.run()
  }

  private init(seed: UInt64, fault: QueueFault?) {
    random = SimRandom(seed: seed)
    setup = QueueSetup(fault: fault, isSmall: true, &random)
    if random.oneIn(4) { setup.sizes.callerLines = 1 }
    ledger = ChainLedger(seed: random.next())
    network = SimNetwork(OptionMix(seed: seed, among: []))
    owners = logs.indices.map { makeOwner($0) }
    network.route = { [unowned self] name, client, _ in
      network.link(client, to: owners.first { $0.engine.name == name }!)
    }
  }

  private func run() -> QueueWorld.Outcome {
    for level in logs.indices { for _ in 0..<random.within(1...2) { startWorker(level) } }
    let caller: ChainCaller = ChainCaller(in: network.startProcess("site").agent, ledger)
    var left: Int = Self.orderCount
    for _ in 0..<2_500 where ledger.violation == nil {
      if left > 0, random.oneIn(80) {
        left -= 1
        caller.order()
      }
      disturb()
      advance()
    }
    ledger.isCalm = true
    for level in logs.indices { startWorker(level) }
    expect { caller.openOrder ?? openRow }
    if let held = ledger.heldReservation { ledger.violate(held) }
    caller.checkLists()
    expect { caller.isChecking ? "a list has no answer" : nil }
    if let violation = network.shutDown() { ledger.violate(violation) }
    checkSpace()
    outcome.calls = ledger.orderCount
    outcome.attempts = ledger.attempts
    outcome.digest = random.next() ^ ledger.random.next()
    outcome.marks = setup.marks
    outcome.violation = ledger.violation
    return outcome
  }

  private var openRow: String? {
    for owner in owners {
      guard owner.engine.isLoaded, owner.uncommitted.isEmpty else { return "a queue is busy" }
      let open = owner.limits.rows.values.filter {
        [.uploading, .waiting, .leased].contains($0.state)
      }
      if open.contains(where: { $0.turn.isEmpty }) {
        return "a call of \(owner.engine.name) outlives its parent"
      }
      if !open.isEmpty { return "a last turn of \(owner.engine.name) is open" }
    }
    return nil
  }

  /// Advances until `obstacle` has found nothing for a second.
  private func expect(_ obstacle: () -> String?) {
    var quietSteps: Int = 0
    for _ in 0..<18_000 where ledger.violation == nil && quietSteps < 100 {
      advance()
      quietSteps = obstacle() == nil ? quietSteps + 1 : 0
    }
    if let found = obstacle() { ledger.violate("after three calm minutes, \(found)") }
  }

  private func checkSpace() {
    network.beginStep(of: .minutes(8 * 24 * 60))
    expect {
      let isFree: Bool = zip(owners, logs).allSatisfy { owner, log in
        owner.limits.rows.isEmpty && log.bytes < 3 * Limits.queueSlackBytes
      }
      return isFree ? nil : "the disk is not free"
    }
  }

  private func advance() {
    network.beginStep(of: Self.step)
    for link in network.links { link.carryRequests(at: now.monotonic) }
    for owner in owners {
      let found = owner.advance(at: now, ticks: network.ticks, isCalm: ledger.isCalm, &random)
      if let found { ledger.violate(found) }
    }
    for link in network.links where !random.oneIn(3) { link.carryResponses(at: now.monotonic) }
    network.advanceProcesses()
    for (process, end) in doomed where end <= now.monotonic { process.kill() }
    doomed.removeAll { $0.end <= now.monotonic }
  }

  // MARK: faults

  private func disturb() {
    let level: Int = random.below(logs.count)
    // A failover that cuts the log within the entries of one step shows the most.
    if random.oneIn(owners[level].uncommitted.count > 1 ? 12 : 400) { failOver(level) }
    if random.oneIn(50) { startWorker(level) }
    guard !workers.isEmpty else { return }
    let index: Int = random.below(workers.count)
    let process: SimProcess = workers[index].process
    if random.oneIn(150) {
      workers.remove(at: index).process.kill()
    } else if random.oneIn(300) {
      process.stalledUntil = now.monotonic + .milliseconds(Int64(random.below(4_000)))
    } else if random.oneIn(60), workers[index].level + 1 < owners.count {
      delayChildren(of: process, at: owners[workers.remove(at: index).level + 1])
    }
  }

  /// The worker dies soon, and its children may reach their queue after the last turns of their parents.
  private func delayChildren(of process: SimProcess, at owner: SimOwner) {
    for link in process.links where owner.streams.contains(where: { $0 === link.stream }) {
      link.stream.stalledUntil = now.monotonic + .seconds(5)
    }
    doomed.append((process, now.monotonic + .milliseconds(Int64(random.below(1_500)))))
  }

  private func startWorker(_ level: Int) {
    let process: SimProcess = network.startProcess("worker\(level)")
    _ = ChainWorker(level: level, in: process.agent, ledger)
    workers.append((level, process))
  }

  private func makeOwner(_ level: Int) -> SimOwner {
    SimOwner(logs[level], of: QueueName(ChainLedger.skills[level])!, setup, at: now, &random)
  }

  private func failOver(_ level: Int) {
    ledger.trace?("\(ChainLedger.skills[level]) fails over")
    owners[level].depose(keeping: random.below(owners[level].uncommitted.count + 1))
    owners[level].crash()
    owners[level] = makeOwner(level)
    outcome.failovers += 1
  }
}
