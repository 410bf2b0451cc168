import Base
import CallSim
import ChannelMessages
import Queue
import Seeded

/// An episode with long pauses. Two agents serve three skills each, a third calls them, and each agent has one session.
///
/// In a pause the queues must sleep, and the workers' attachments must carry no message. Each event must wake them in time.
///
/// One of these events follows a pause, and then each skill must answer a call in its first attempt:
/// - A delayed job that no caller waits for starts within 1 s of its time.
/// - An agent freezes. The queues stop counting its workers within 5.5 s, and count them again when it thaws.
/// - All sessions are reset, or an owner fails over. The workers are back within 1.5 s.
/// - 300 to 400 kB are echoed at 1 Mbit/s. No lease expires, and the calls of another skill take at most 2 s.
/// - The wall clock steps by a day. Each skill gets a new key.
final class IdleWorld {
  private final class Skill {
    let ledger: CallLedger
    let log = SimLog()
    let caller: CallerProgram
    let workers: [WorkerProgram]
    var owner: SimOwner!

    init(_ name: String, _ mix: OptionMix, client: SimProcess, servers: [SimProcess]) {
      let ranges = Release.Ranges(
        leaseMilliseconds: [2_000, 1_000, 10_000].shuffled(using: &mix.random), slots: [2, 1])
      let ledger = CallLedger(QueueName("acme/\(name)")!, mix: mix, ranges: ranges)
      // A lease that ends would be a violation.
      ledger.excuses.mayLoseAttempts = { _ in false }
      self.ledger = ledger
      caller = CallerProgram(1, in: client.agent, ledger)
      workers = zip(ledger.releases, servers).map { release, server in
        var release = release.unhindered
        release.attemptTimeout = nil
        release.config.keepSeconds = max(release.config.keepSeconds, 60)
        return WorkerProgram(release, in: server.agent, ledger)
      }
    }
  }

  private static let step = Interval.milliseconds(25)

  private var random: SimRandom
  private let network: SimNetwork
  private let client: SimProcess
  private let servers: [SimProcess]
  private var skills: [Skill] = []
  private let setup: QueueSetup
  private let trace: ((String) -> Void)?
  private var violation: String?

  init(_ mix: OptionMix, setup: QueueSetup, trace: ((String) -> Void)?) {
    self.setup = setup
    self.trace = trace
    random = SimRandom(seed: mix.random.next())
    network = SimNetwork(mix)
    client = network.startProcess("caller")
    servers = [network.startProcess("worker"), network.startProcess("worker")]
    for process in servers + [client] { process.hasSessions = true }
    skills = ["a", "b", "c"].map { Skill($0, mix, client: client, servers: servers) }
    for skill in skills {
      skill.ledger.trace = trace
      load(skill)
    }
    network.route = { [unowned self] name, client, _ in
      network.link(client, to: skills.first { $0.ledger.skill == name }!.owner)
    }
  }

  func run(addingTo outcome: inout QueueWorld.Outcome) {
    expect(within: 2_000, "the workers do not serve") {
      skills.flatMap(\.workers).allSatisfy(\.isReady)
    }
    let events = [delayJob, freezeAgent, loseSessions, failOver, sendLargePayload, skipDay]
    for event in events.shuffled(using: &random).prefix(4) {
      rest()
      event(random.pick(skills))
      callAll()
    }
    cancelFinishedJob(of: skills[0])
    let lastViolation = network.shutDown()
    for skill in skills { outcome.add(skill.ledger, failovers: 0) }
    outcome.violation = outcome.violation ?? violation ?? lastViolation
  }

  // MARK: time

  private func pass(_ milliseconds: Int, until isDone: () -> Bool = { false }) {
    let end = network.time + .milliseconds(Int64(milliseconds))
    while network.time < end, violation == nil, !isDone() {
      network.beginStep(of: Self.step)
      for link in network.links { link.carryRequests(at: network.time) }
      for skill in skills {
        violation =
          violation
          ?? skill.owner.advance(at: network.now, ticks: network.ticks, isCalm: true, &random)
      }
      for link in network.links { link.carryResponses(at: network.time) }
      network.advanceProcesses()
    }
  }

  private func expect(within milliseconds: Int, _ failure: String, _ isDone: () -> Bool) {
    trace?(
      "\(network.time.nanoseconds / 1_000_000) ms: a violation in \(milliseconds) ms if \(failure)")
    pass(milliseconds, until: isDone)
    if !isDone() { violation = violation ?? "\(failure) after \(milliseconds) ms" }
  }

  /// A caller closes its session in the longest pauses.
  private func rest() {
    pass(5_000)
    expect(within: 60_000, "an idle queue is awake") { skills.allSatisfy(\.owner.isAsleep) }
    let counts = servers.map(\.messageCount)
    pass(random.below(random.pick([5_000, 5_000, 20_000, 90_000])))
    expect(within: 0, "idle skills have caused messages") { servers.map(\.messageCount) == counts }
    expect(within: 0, "an agent has several streams") {
      servers.allSatisfy { $0.streams.count { $0.node != nil } == 1 }
    }
    expectWorkers(2, within: 0)
  }

  private func expectWorkers(_ count: Int, within milliseconds: Int) {
    expect(within: milliseconds, "a queue does not count \(count) idle workers") {
      skills.allSatisfy { $0.owner.engine.facts(at: network.now).workers == count }
    }
  }

  // MARK: calls

  private func call(_ skill: Skill, _ choices: CallChoices = CallChoices()) -> SimCall {
    let call = skill.ledger.makeCall(choices, at: network.time)
    skill.caller.start(call)
    return call
  }

  /// Some handlers outlast the lease that their worker has got while it was idle.
  private func callAll() {
    let calls = skills.map { call($0) }
    for call in calls { call.work = .milliseconds(random.pick([0, 2_500])) }
    expect(within: 1_500, "an idle skill has not started a call") {
      calls.allSatisfy { !$0.starts.isEmpty }
    }
    expectResults(of: calls, within: 3_500)
  }

  private func expectResults(of calls: [SimCall], within milliseconds: Int) {
    expect(within: milliseconds, "a call has no result of its first attempt") {
      calls.allSatisfy { $0.hasEnded && $0.attempt == 1 }
    }
  }

  // MARK: events

  /// No caller waits for the job, so only the queue's timer can start it.
  private func delayJob(of skill: Skill) {
    let delay = random.within(5_000...25_000)
    var choices = CallChoices(isKeyed: true)
    choices.delay = .milliseconds(Int64(delay))
    choices.fetchesAfter = .milliseconds(Int64(delay + 2_000))
    let job = call(skill, choices)
    expect(within: delay + 1_000, "a delayed job has not started") { !job.starts.isEmpty }
    expectResults(of: [job], within: 5_000)
  }

  private func freezeAgent(_: Skill) {
    let server = random.pick(servers)
    server.isFrozen = true
    expectWorkers(1, within: 5_500)
    callAll()
    server.isFrozen = false
    expectWorkers(2, within: 1_500)
  }

  private func loseSessions(_: Skill) {
    for process in servers + [client] { process.resetConnections() }
    pass(1_500)
    expectWorkers(2, within: 0)
  }

  /// A reader and a cancellation both wait for a session. The job has ended before, so its reader gets the result.
  private func cancelFinishedJob(of skill: Skill) {
    var choices = CallChoices(isKeyed: true)
    choices.fetchesAfter = .seconds(2)
    choices.cancelsAfter = .seconds(3)
    let results = skill.ledger.totals.results
    _ = call(skill, choices)
    pass(1_500)
    client.resetConnections()
    pass(25)
    client.stalledUntil = network.time + .seconds(2)
    expect(within: 5_000, "a late cancellation hides a result") {
      skill.ledger.totals.results > results
    }
  }

  private func failOver(_ skill: Skill) {
    skill.owner.crash()
    load(skill)
    expectWorkers(2, within: 1_500)
  }

  /// At 1 Mbit/s a piece takes longer than a short lease. The other skills' calls must pass it.
  private func sendLargePayload(to skill: Skill) {
    for process in servers + [client] { process.bytesPerStep = 3_125 }
    var choices = CallChoices()
    choices.pieceBytes = 300_000...400_000
    choices.streams = true
    let large = call(skill, choices)
    let other = skills.first { $0 !== skill }!
    for _ in 0..<8 {
      expectResults(of: [call(other)], within: 2_000)
      pass(800)
    }
    expectResults(of: [large], within: 20_000)
    for process in servers + [client] { process.bytesPerStep = 1 << 30 }
  }

  /// A worker that has no ticks must still replace its key.
  private func skipDay(_: Skill) {
    func keyNumbers() -> [UInt64] { skills.map { $0.owner.engine.config.keys.last?.number ?? 0 } }
    let before = keyNumbers()
    network.now.wall = network.now.wall + .minutes(25 * 60)
    expect(within: 2_000, "an idle skill has no new key") {
      zip(before, keyNumbers()).allSatisfy(<)
    }
  }

  private func load(_ skill: Skill) {
    skill.owner = SimOwner(skill.log, of: skill.ledger.skill, setup, at: network.now, &random)
  }
}
