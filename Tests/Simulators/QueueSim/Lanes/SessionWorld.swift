import Base
import CallSim
import Queue
import Seeded

/// An episode of addressed calls and control calls in three regions. One worker is flooded, outlasts failovers, retires and ends.
///
/// `SessionProgram` checks each start. This type checks that each call has the right outcome in time.
final class SessionWorld {
  private typealias Member = (program: SessionProgram, process: SimProcess, address: UInt64)

  private let ledger: CallLedger
  private let cluster: LaneCluster
  private let calls: SessionProgram.Calls = SessionProgram.Calls()
  /// The first two callers are replicas of one agent.
  private var callers: [SessionProgram] = []
  private var workers: [Member] = []

  init(seed: UInt64, fault: QueueFault?) {
    let ranges: Release.Ranges = Release.Ranges(leaseMilliseconds: [10_000], slots: [2])
    ledger = CallLedger(QueueWorld.name, mix: OptionMix(seed: seed), ranges: ranges)
    cluster = LaneCluster(seed: seed, ledger: ledger, fault: fault)
  }

  /// Returns a violation.
  func run() -> String? {
    for (name, region) in zip(["ada", "ada", "bob"], LaneCluster.regions) {
      callers.append(start(name, in: region).program)
    }
    for region in LaneCluster.regions { addWorker(in: region) }
    let chosen: Member = cluster.random.pick(workers)
    expect("ok", within: 15, "a first call", callers.map { $0.call(chosen.address) })
    pass(seconds: 4)
    flood(chosen.address)
    disturb()
    chosen.program.retire()
    pass(seconds: 3)
    expect("ok", within: 30, "a call beside a retiring worker", (0..<20).map { _ in drawCall() })
    end(chosen)
    return cluster.network.shutDown() ?? ledger.violation
  }

  private func start(_ name: String, in region: String) -> Member {
    let process: SimProcess = cluster.network.startProcess(name, in: region)
    return (SessionProgram(in: process.agent, calls, ledger), process, 0)
  }

  private func addWorker(in region: String) {
    var worker: Member = start("worker", in: region)
    worker.program.serve()
    for _ in 0..<20 where worker.address == 0 {
      pass(seconds: 1)
      callers[0].probe()
      pass(seconds: 10, until: { callers[0].listed != nil })
      worker.address = callers[0].listed?.first { !workers.map(\.address).contains($0) } ?? 0
    }
    if worker.address == 0 { ledger.violate("a probe does not list a new worker") }
    workers.append(worker)
  }

  private func pass(seconds: Int64, until isDone: () -> Bool = { false }) {
    let end: Instant = cluster.time + .seconds(seconds)
    while cluster.time < end, ledger.violation == nil, !isDone() { cluster.advance() }
  }

  private func expect(
    _ outcome: String, within seconds: Int64, _ subject: String, _ some: [SessionCall]
  ) {
    pass(seconds: seconds, until: { some.allSatisfy { $0.outcome != nil } })
    guard let wrong = some.first(where: { $0.outcome != outcome }) else { return }
    ledger.violate(
      "\(subject) is \(wrong.outcome ?? "open") after \(seconds) s, and not \(outcome)")
  }

  private func drawCall() -> SessionCall {
    cluster.random.pick(callers).call(
      cluster.random.oneIn(3) ? nil : cluster.random.pick(workers).address,
      isControl: cluster.random.oneIn(2),
      isKeyed: cluster.random.oneIn(3), work: .milliseconds(cluster.random.pick([20, 20, 1_500])))
  }

  /// One caller asks for more slots of both kinds than a worker has, through three queues at once.
  private func flood(_ address: UInt64) {
    let flood: [SessionCall] = (0..<24).map {
      callers[$0 % 2].call(address, isControl: $0 >= 4, isKeyed: $0 % 3 == 0, work: .seconds(8))
    }
    pass(seconds: 4)
    let started: Int = flood.count { $0.starts > 0 }
    if started != SessionProgram.slots + SessionProgram.controlSlots * 3 / 4 {
      ledger.violate("\(started) calls of a flood have started")
    }
    let others: [SessionCall] = [false, true].flatMap {
      [callers[2].call(address, isControl: true, isKeyed: $0), callers[0].call(nil, isKeyed: $0)]
    }
    expect("ok", within: 3, "a call beside a flood", others)
    expect("ok", within: 20, "a call of a flood", flood)
  }

  /// No fault of the relay may make a running worker seem gone.
  private func disturb() {
    let queues: [QueueName] =
      [QueueWorld.name] + LaneCluster.regions.compactMap(QueueWorld.name.inLane)
    for _ in 0..<16 {
      for _ in 0..<2 { _ = drawCall() }
      if cluster.random.oneIn(3) { cluster.failOver(cluster.random.pick(queues), endsFormer: true) }
      if cluster.random.oneIn(4) { cluster.random.pick(workers).process.resetConnections() }
      pass(seconds: 1)
    }
    expect("ok", within: 90, "a call amid faults", calls.all)
    // The workers become idle, and the queues fall asleep.
    pass(seconds: cluster.random.pick([6, 20]))
  }

  private func end(_ worker: Member) {
    let open: [SessionCall] = callers.map {
      $0.call(worker.address, isKeyed: cluster.random.oneIn(2), work: .minutes(2))
    }
    let stray: SessionCall = callers[2].call(7)
    pass(seconds: 2)
    let isOrderly: Bool = cluster.random.oneIn(2)
    if isOrderly { worker.program.stop() } else { worker.process.kill() }
    expect("worker_gone", within: isOrderly ? 3 : 18, "a call of an ended worker", open)
    expect("worker_gone", within: 2, "a later call", callers.map { $0.call(worker.address) })
    expect("worker_gone", within: 17, "a call to an unknown address", [stray])
  }
}
