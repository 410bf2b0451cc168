import Base
import ChannelMessages
import Queue
import Seeded

/// The host of one run of the engine. Its log commits late, and answers reads late, in part and in any order.
final class SimOwner {
  let engine: QueueEngine
  var streams: [SimStream] = []
  let audits: LogAudits
  var reports: [SkillReport] = []
  /// The answer to the last search.
  private(set) var found: PagedRows?
  private(set) var uncommitted = Fifo<[UInt8]>()
  /// A sleeping engine gets its ticks anyway, and they must have no effect.
  var checksSleep = false
  /// nil: it is deposed, and commits nothing.
  private var log: SimLog?
  private let setup: QueueSetup
  /// It has one queue, with the number 0.
  private var schedule: QueueSchedule
  private var reads: [LogRead] = []
  private var stalledUntil = Instant.zero
  private var violation: String?
  private var auditedSteps: Int = 0

  init(
    _ log: SimLog, of name: QueueName = QueueWorld.name, _ setup: QueueSetup, at now: Now,
    _ random: inout SimRandom
  ) {
    self.log = log
    self.setup = setup
    audits = LogAudits(of: log, isLane: name.lane != nil)
    schedule = QueueSchedule(at: now)
    schedule.wake(0)
    engine = QueueEngine(
      name, firstLease: random.next(), seed: random.next(), sizes: setup.sizes, at: now,
      fault: setup.fault)
    if random.oneIn(4) { engine.memory = .short }
    engine.load(log.sequences, usesCheckpoint: !random.oneIn(5), at: now)
  }

  var limits: LimitAudit { audits.limits }
  var isAsleep: Bool { schedule.isAsleep(0) }

  // MARK: commands

  /// Gives a lane a response of its main queue.
  func receiveMain(_ response: QueueResponse, at now: Now) {
    input(at: now) { $0.receiveMain(response, at: now) }
  }

  func setIntake(_ intake: LaneIntake, at now: Now) {
    input(at: now) { $0.setIntake(intake, at: now) }
  }

  func setPaused(_ isPaused: Bool, at now: Now) {
    if !isPaused { limits.endThrottle() }
    input(at: now) { $0.change(isPaused ? .pause : .resume, token: 0, at: now) }
  }

  func begin(_ change: JobChange, at now: Now) {
    audits.begin(change)
    input(at: now) { $0.change(change.command, token: JobChange.token, at: now) }
  }

  func search(_ query: PageQuery, at now: Now) {
    found = engine.needsSearch(query) ? nil : PagedRows()
    if found == nil { input(at: now) { $0.search(query, token: 0, at: now) } }
  }

  func setMemory(_ level: MemoryLevel, at now: Now) { input(at: now) { $0.memory = level } }

  func setDiskSpace(_ space: DiskSpace, at now: Now) { input(at: now) { $0.diskSpace = space } }

  func depose(keeping count: Int) {
    if !engine.isLoaded { setup.marks.insert(.crashDuringLoad) }
    for bytes in uncommitted.prefix(count) { _ = log?.append(bytes) }
    log = nil
  }

  func crash() { for stream in streams { stream.isBroken = true } }

  // MARK: turns

  /// Returns a violation.
  func advance(at now: Now, ticks: Bool, isCalm: Bool, _ random: inout SimRandom) -> String? {
    if !isCalm, random.oneIn(300) {
      stalledUntil = now.monotonic + .milliseconds(Int64(random.below(1_500)))
    }
    if !isCalm, random.oneIn(500), engine.memory != .exhausted {
      setMemory(random.pick([.enough, .short]), at: now)
    }
    if !engine.isLoaded { load(turns: isCalm ? 10_000 : random.below(200), at: now, &random) }
    if engine.isLoaded { serve(at: now, ticks: ticks, &random) }
    return violation ?? audits.violation
  }

  private func load(turns: Int, at now: Now, _ random: inout SimRandom) {
    guard let log, now.monotonic >= stalledUntil else { return }
    for _ in 0..<turns where violation == nil {
      runDisk(at: now, &random)
      if engine.hasWork { turn("a load", at: now) { $0.work(at: now) } }
      runEffects()
      if engine.isLoaded { return checkLoad(of: log, at: now) }
      if !engine.hasWork, reads.isEmpty, uncommitted.isEmpty { violate("a load waits for nothing") }
    }
  }

  private func checkLoad(of log: SimLog, at now: Now) {
    setup.marks.formUnion(PagingMark.reached(byLoadOf: engine))
    let whole = log.copy()
    for bytes in uncommitted { _ = whole.append(bytes) }
    violate(StoredState.check(engine, against: whole, rows: limits.rows, at: now))
  }

  private func serve(at now: Now, ticks: Bool, _ random: inout SimRandom) {
    for stream in streams { receive(from: stream, at: now, &random) }
    if !random.oneIn(3) { runDisk(at: now, &random) }
    if ticks { _ = schedule.tick(at: now) }
    if isAsleep, !(ticks && checksSleep) { return }
    if ticks { turn("a tick", at: now) { $0.receiveTick(at: now) } }
    finishTurn(at: now)
    while engine.hasWork, !random.oneIn(8) {
      turn("background work", at: now) { $0.work(at: now) }
      if random.oneIn(2) { answerReads(at: now, &random) }
      finishTurn(at: now)
    }
    if ticks, !isAsleep, let sleep = engine.sleep(at: now) { schedule.put(0, to: sleep) }
  }

  private func finishTurn(at now: Now) {
    turn("dispatch", at: now) { $0.advance(at: now) }
    if isAsleep, !engine.effects.isEmpty { violate("a queue sleeps although it has work") }
    runEffects()
  }

  private func input(at now: Now, _ body: (QueueEngine) -> Void) {
    schedule.wake(0)
    turn("an input", at: now, body)
  }

  /// Calls the engine once, and audits its entries and the amount of its work.
  private func turn(_ kind: String, at now: Now, _ body: (QueueEngine) -> Void) {
    let before = TurnGauges(of: engine)
    body(engine)
    violate(setup.checkTurn(kind, from: before, to: TurnGauges(of: engine)))
    limits.logEnd = engine.uncommitted.upperBound
    audits.review(engine.effects, at: now)
    // A check takes time in proportion to the rows, so a long backlog is checked less often.
    guard engine.isLoaded, engine.steps - auditedSteps > limits.rows.count / 8 else { return }
    auditedSteps = engine.steps
    violate(StateAudit(of: engine, rows: limits.rows).violation)
  }

  private func violate(_ text: String?) { violation = violation ?? text }

  // MARK: the log

  private func runDisk(at now: Now, _ random: inout SimRandom) {
    guard let log, now.monotonic >= stalledUntil else { return }
    // A commit covers a batch, so the log keeps up with any number of pages.
    for _ in 0..<(random.oneIn(4) ? random.below(uncommitted.count) : uncommitted.count) {
      schedule.wake(0)
      engine.receiveCommit(sequence: log.append(uncommitted.pop()!))
    }
    answerReads(at: now, &random)
  }

  private func answerReads(at now: Now, _ random: inout SimRandom) {
    guard let log, now.monotonic >= stalledUntil else { return }
    while !reads.isEmpty, !random.oneIn(8) {
      let read = reads.remove(at: random.below(reads.count))
      let entries = log.answer(read, atMost: random.within(1...random.pick([2, 8, 100])))
      if entries.first?.bytes.isPage == true { setup.marks.insert(.pageRead) }
      input(at: now) { $0.receiveRead(read, entries, at: now) }
    }
  }

  private func runEffects() {
    audits.noteEffectsTaken()
    for effect in exchange(&engine.effects, with: []) {
      switch effect {
      case .append(let entry): uncommitted.append(entry.bytes)
      case .send(let response, let id), .sendSoon(let response, let id):
        streams.first { $0.id == id }?.responses.append(response)
      case .close(let id, let fault):
        let stream = streams.first { $0.id == id }
        let isExcluded = fault.code == .forbidden && stream?.client.tenant != engine.name.tenant
        if fault.code != .unavailable, !isExcluded { violate("a stream is refused: \(fault)") }
        stream?.isBroken = true
        stream?.refusal = fault
      case .read(let read): reads.append(read)
      case .failed(let fault): return violate("\(fault)")
      case .found(_, let rows): found = rows
      case .trim(let floor): log?.trim(before: floor)
      case .erased: break
      case .report(let report): reports.append(report)
      case .changed(let token, let count):
        if token == JobChange.token { audits.endChange(count: count) }
      }
    }
  }

  // MARK: streams

  private func receive(from stream: SimStream, at now: Now, _ random: inout SimRandom) {
    if stream.isBroken, random.oneIn(10) {
      input(at: now) { $0.detach(stream.id, at: now) }
      schedule.detach(stream.id)
      return streams.removeAll { $0 === stream }
    }
    while !stream.inputs.isEmpty, now.monotonic >= stream.stalledUntil, !random.oneIn(6) {
      switch stream.inputs.pop()! {
      case .request(let request): receive(request, from: stream, at: now)
      case .heartbeat(let stamp):
        schedule.receiveHeartbeat(session: stream.client.session, stamp: stamp, at: now.monotonic)
      }
    }
  }

  private func receive(_ request: QueueRequest, from stream: SimStream, at now: Now) {
    if request.kind == .open {
      if request.worker != 0 { schedule.attach(stream.id, session: stream.client.session) }
      let heartbeat = schedule.heartbeat(of: stream.id)
      input(at: now) { $0.attach(stream.id, stream.client, request, heartbeat: heartbeat, at: now) }
    } else {
      input(at: now) { $0.receive(request, from: stream.id, at: now) }
    }
    if request.kind == .throttle {
      let end = now.monotonic + .milliseconds(Int64(request.milliseconds))
      limits.throttle(until: end, isCertain: !stream.isBroken)
    }
  }
}
