internal import Base
internal import Codec
internal import P2P
internal import TaskMessages
public import Tasks

/// What a run of `TaskWorld` came to.
public struct TaskOutcome: Sendable {
  /// nil: every promise was kept.
  public var violation: String?
  public var tasks = 0
  public var crashes = 0
  public var mails = 0
  /// Programs that exited, daemons that got a new address, handlers that raised, and tasks that went to another worker.
  public var exits = 0
  public var addressChanges = 0
  public var raises = 0
  public var moves = 0
}

/// Two to ten daemons, each with an agent that sends tasks and does those of others, under a seed. Mail is lost, doubled and
/// overtaken; connections end; daemons end between any two deeds and come back with the rows that they had written. After a
/// minute of that all is well, and every task must have ended: once, on both sides, with the same result.
///
/// Some daemons are behind NATs. Two of those reach each other through one of two relays, which end and come back, too.
///
/// An agent outlives its daemon, and repeats a call that was not answered, as the published SDK does.
///
/// Three of four worlds have more faults: programs exit, one of them for good; daemons get new addresses, at a restart or while
/// they run; handlers raise. Only daemons whose program runs are in the registry: others are dialled where they were last seen.
public struct TaskWorld {
  struct Daemon {
    var id: PeerID
    var engine: TaskEngine?
    var disk: [String: [UInt8]] = [:]
    var upAt = Instant.zero
    /// Counts its starts.
    var life = 0
    /// The programs that take tasks in its home; none for a daemon that only asks.
    var programs = [TaskProgram()]
    var address = 0
    /// Addresses of other daemons as it last saw them. They survive a restart.
    var known: [Int: Int] = [:]
    /// It has moved a task away from a worker that it could not reach.
    var hasAbandoned = false
    var watches: [TaskSubscription: Int] = [:]
    /// The agent's work, by task.
    var works: [String: TaskWork] = [:]
    /// It behaves as AgentAnycast's: it counts no envelopes, and is silent about copies.
    var isUpstream = false
    var seen: Set<String> = []
    /// Others reach it through a relay only, unless it has connected to them.
    var isHidden = false
  }

  struct Relay {
    var upAt = Instant.zero
    /// Pairs of daemons whose connection it carries.
    var carries: Set<[Int]> = []
  }

  struct Wire {
    var at: Instant
    var from: Int
    var to: Int
    var envelopes: [[UInt8]]
  }

  var dice: SimRandom
  var now = Instant(nanoseconds: 1_000_000_000)
  var daemons: [Daemon] = []
  var jobs: [TaskJob] = []
  var wires: [Wire] = []
  /// Pairs without a connection, `[smaller, larger]`.
  var cut: Set<[Int]> = []
  var relays = [Relay(), Relay()]
  var isStormy = true
  var isEventful = false
  /// The worker whose program exits for good, when, and whether its daemon goes with it.
  var mortal: (daemon: Int, at: Instant, takesDaemon: Bool)?
  /// Skills that a daemon looks for workers of, and when it has the answer.
  var searches: [(at: Instant, daemon: Int, skill: String)] = []
  var outcome = TaskOutcome()
  let faults: TaskFaults

  var clocks: Now { Now(monotonic: now, wall: now + .seconds(1_700_000_000)) }

  /// Runs the world of a seed to its end. `daemons`: nil for any number.
  public static func run(
    seed: UInt64, daemons: Int? = nil, faults: TaskFaults = []
  ) -> TaskOutcome {
    var world = TaskWorld(seed: seed, count: daemons, faults: faults)
    world.run()
    return world.outcome
  }

  private init(seed: UInt64, count: Int?, faults: TaskFaults) {
    dice = SimRandom(seed: seed)
    self.faults = faults
    let count = count ?? (dice.oneIn(8) ? 10 : dice.within(2...4))
    for i in 0..<count {
      let key = [0x00, 0x24, 0x08, 0x01, 0x12, 0x20] + [UInt8](repeating: UInt8(i + 1), count: 32)
      guard let id = try? PeerID(bytes: key) else { preconditionFailure("a bad peer id") }
      daemons.append(Daemon(id: id, isHidden: dice.oneIn(2)))
    }
    if dice.oneIn(3) { for i in daemons.indices where i % 2 == 1 { daemons[i].isUpstream = true } }
    isEventful = !dice.oneIn(4)
    if isEventful { cast() }
    let workers = daemons.indices.filter { !daemons[$0].programs.isEmpty }
    let askers = daemons.indices.filter { $0 != mortal?.daemon }
    let raisesOften = isEventful && dice.oneIn(4)
    for number in 0..<dice.within(raisesOften ? 12...24 : 4...16) {
      var job = TaskJob(number, from: dice.pick(askers), to: dice.pick(workers), &dice)
      if raisesOften {
        job.from = askers[askers.count - 1]
        job.to = workers[0]
      }
      if isEventful, dice.oneIn(raisesOften ? 2 : 8) { job.ending = .raise }
      job.isBySkill = isEventful && !daemons[job.from].isUpstream && dice.oneIn(2)
      jobs.append(job)
    }
    outcome.tasks = jobs.count
  }

  private mutating func run() {
    for i in daemons.indices { start(i) }
    let calm = now + .minutes(1)
    let end = now + .minutes(240)
    while now < end {
      now = now + .milliseconds(isStormy ? 100 : isWaiting ? 20_000 : 500)
      if isStormy, now > calm {
        isStormy = false
        cut = []
      }
      if isStormy { storm() }
      for i in daemons.indices where daemons[i].engine == nil && daemons[i].upAt <= now { start(i) }
      deliver()
      answerSearches()
      for i in daemons.indices {
        guard let engine = daemons[i].engine else { continue }
        if engine.nextTick <= now { act(i) { $0.receiveTick(at: $1, into: &$2) } }
        work(i)
      }
      for index in jobs.indices { drive(index) }
      if !isStormy, isQuiet { break }
    }
    outcome.moves = jobs.count { job in job.workers.contains { $0 != job.to } }
    outcome.violation = judge()
  }

  /// Nothing but a timeout or a retry can happen next.
  private var isWaiting: Bool {
    wires.isEmpty && searches.isEmpty && now > Instant.zero + .minutes(2)
      && daemons.allSatisfy { $0.works.values.allSatisfy { $0.steps.isEmpty || $0.isAsking } }
  }

  private var isQuiet: Bool {
    wires.isEmpty && jobs.allSatisfy(\.isOver)
      && daemons.indices.allSatisfy { i in
        isGone(i) || daemons[i].engine.map { $0.waitingLetters + $0.openTasks } == 0
      }
  }

  // MARK: daemons

  private mutating func start(_ i: Int) {
    var settings = TaskSettings(
      own: daemons[i].id, seed: (0..<32).map { _ in UInt8(truncatingIfNeeded: dice.next()) })
    settings.faults = faults
    // Small, so that a few raising handlers fill a sender's share, and timeouts fall within a run.
    // AgentAnycast's daemon has no share: it would drop the copies of a task that had found no space.
    if !daemons[i].isUpstream { settings.activeTasks = 32 }
    settings.aloneLife = .minutes(5)
    settings.silentLife = .minutes(30)
    settings.letterLife = .minutes(60)
    daemons[i].life += 1
    var engine = TaskEngine(settings: settings)
    for (name, value) in daemons[i].disk.sorted(by: { $0.key > $1.key }) {
      engine.load(name, value)
    }
    daemons[i].engine = engine
    act(i) { $0.finishLoading(at: $1, into: &$2) }
  }

  mutating func stop(_ i: Int) {
    outcome.crashes += 1
    daemons[i].engine = nil
    for p in daemons[i].programs.indices { daemons[i].programs[p].incoming = nil }
    if isEventful, dice.oneIn(2) { renumber(i) }
    daemons[i].watches = [:]
    daemons[i].upAt = now + .milliseconds(Int64(dice.within(100...4_000)))
    for other in daemons.indices where other != i {
      act(other) { [id = daemons[i].id] in $0.receiveLost(id, at: $1, into: &$2) }
    }
  }

  /// Calls an engine, and carries out what it orders. nil: the daemon ended before the caller heard of it.
  @discardableResult
  mutating func act<T>(
    _ i: Int, _ body: (inout TaskEngine, Now, inout TaskEffects) -> T
  ) -> T? {
    guard var engine = daemons[i].engine else { return nil }
    // Taken out, so that the call copies nothing.
    daemons[i].engine = nil
    var effects = TaskEffects()
    let result = body(&engine, clocks, &effects)
    daemons[i].engine = engine
    let crash = isStormy && !effects.rows.isEmpty && dice.oneIn(60)
    if crash, dice.oneIn(2) {
      stop(i)
      return nil
    }
    for row in effects.rows { daemons[i].disk[row.name] = row.value }
    if crash {
      stop(i)
      return nil
    }
    for mail in effects.mail { send(mail, from: i) }
    for skill in effects.searches { searches.append((now + .milliseconds(500), i, skill)) }
    for peer in effects.reach { connect(i, peer) }
    return result
  }

  // MARK: the network

  func isLinked(_ a: Int, _ b: Int) -> Bool {
    let pair = [min(a, b), max(a, b)]
    return daemons[a].engine != nil && daemons[b].engine != nil && !cut.contains(pair)
      && (!needsRelay(a, b) || relays.contains { $0.carries.contains(pair) })
  }

  private func needsRelay(_ a: Int, _ b: Int) -> Bool {
    a != b && daemons[a].isHidden && daemons[b].isHidden
  }

  /// Lets a relay carry the connection of two daemons that cannot connect directly, if one is up.
  private mutating func findWay(_ a: Int, _ b: Int) {
    let pair = [min(a, b), max(a, b)]
    guard needsRelay(a, b), !relays.contains(where: { $0.carries.contains(pair) }) else { return }
    let up = relays.indices.filter { relays[$0].upAt <= now }
    if !up.isEmpty { relays[dice.pick(up)].carries.insert(pair) }
  }

  private mutating func endRelay(_ index: Int) {
    outcome.crashes += 1
    let pairs = relays[index].carries
    relays[index] = Relay(upAt: now + .milliseconds(Int64(dice.within(100...4_000))))
    for pair in pairs.sorted(by: { $0.lexicographicallyPrecedes($1) }) { lose(pair[0], pair[1]) }
  }

  /// Both daemons notice that their connection has ended.
  mutating func lose(_ a: Int, _ b: Int) {
    let ids = (daemons[a].id, daemons[b].id)
    act(a) { $0.receiveLost(ids.1, at: $1, into: &$2) }
    act(b) { $0.receiveLost(ids.0, at: $1, into: &$2) }
  }

  mutating func connect(_ i: Int, _ peer: PeerID) {
    guard let other = daemons.firstIndex(where: { $0.id == peer }) else { return }
    findWay(i, other)
    guard isLinked(i, other),
      isRegistered(other) || daemons[i].known[other] == daemons[other].address
    else { return }
    daemons[i].known[other] = daemons[other].address
    daemons[other].known[i] = daemons[i].address
    act(i) { $0.receiveConnected(peer, at: $1, into: &$2) }
    act(other) { [id = daemons[i].id] in $0.receiveConnected(id, at: $1, into: &$2) }
  }

  private mutating func send(_ mail: TaskMail, from: Int) {
    guard let to = daemons.firstIndex(where: { $0.id == mail.peer }), isLinked(from, to) else {
      return
    }
    outcome.mails += 1
    // Five reports lost in a row are lost for good where copies are not acknowledged.
    let isUpstream = daemons[from].isUpstream || daemons[to].isUpstream
    let loss = isUpstream && !isAck(mail.envelopes) ? 100 : 8
    for _ in 0..<(isStormy && dice.oneIn(10) ? 2 : 1) {
      if isStormy, dice.oneIn(loss) { continue }
      let delay = isStormy && dice.oneIn(10) ? dice.within(1_000...8_000) : dice.within(1...300)
      wires.append(
        Wire(at: now + .milliseconds(Int64(delay)), from: from, to: to, envelopes: mail.envelopes))
    }
  }

  private func isAck(_ envelopes: [[UInt8]]) -> Bool {
    let first = envelopes.first.flatMap { try? AnycastEnvelope(decoding: $0) }
    return if case .ack? = first?.payload { true } else { false }
  }

  private mutating func deliver() {
    let due = wires.filter { $0.at <= now }.sorted { $0.at < $1.at }
    wires.removeAll { $0.at <= now }
    for wire in due {
      let from = daemons[wire.from].id
      for bytes in wire.envelopes {
        guard var envelope = try? AnycastEnvelope(decoding: bytes) else { continue }
        if daemons[wire.from].isUpstream || daemons[wire.to].isUpstream {
          envelope.sequence = 0
          envelope.attempt = 0
        }
        let isClone = daemons[wire.to].seen.contains(envelope.envelopeID)
        if daemons[wire.to].isUpstream, isClone { continue }
        let heard = act(wire.to) { [envelope] in
          $0.receive(envelope, from: from, at: $1, into: &$2)
          return true
        }
        if heard == true { daemons[wire.to].seen.insert(envelope.envelopeID) }
      }
    }
  }

  private mutating func storm() {
    if dice.oneIn(40) {
      let a = dice.below(daemons.count)
      let b = dice.below(daemons.count)
      let pair = [min(a, b), max(a, b)]
      if a != b, cut.remove(pair) == nil {
        cut.insert(pair)
        lose(a, b)
      }
    }
    if dice.oneIn(100) {
      let i = dice.below(daemons.count)
      if daemons[i].engine != nil { stop(i) }
    }
    if dice.oneIn(100) { endRelay(dice.below(relays.count)) }
    if isEventful { upset() }
  }
}
