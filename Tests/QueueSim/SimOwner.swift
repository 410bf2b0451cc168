import Base
import ChannelMessages
import Codec
import Queue
import Seeded

/// The committed entries of a queue's log.
final class SimLog {
  private(set) var entries: [(sequence: UInt64, bytes: [UInt8])] = []
  private(set) var last: UInt64 = 0
  var bytes: Int { entries.reduce(0) { $0 + $1.bytes.count } }

  func append(_ bytes: [UInt8]) -> UInt64 {
    last += 1
    entries.append((last, bytes))
    return last
  }

  func copy() -> SimLog {
    let copy = SimLog()
    copy.entries = entries
    copy.last = last
    return copy
  }

  /// Leaves the gap of a lost disk.
  func skipSequences() { last += 1 << 20 }

  func trim(before floor: UInt64) { entries.removeAll { $0.sequence < floor } }
}

/// A client's stream: ordered in both directions, and either end may hear of its break first.
final class SimStream {
  enum Input {
    indirect case request(QueueRequest)
    /// A PING of the client's session.
    case heartbeat(stamp: UInt64)
  }

  let id: UInt64
  let client: QueueClient
  var inputs = Fifo<Input>()
  var responses = Fifo<QueueResponse>()
  var isBroken = false
  var stalledUntil = Instant.zero
  /// The error with which the queue has closed the stream.
  var refusal: Fault?

  init(id: UInt64, client: QueueClient) {
    self.client = client
    self.id = id
  }
}

/// The host of one run of the engine.
final class SimOwner {
  var engine: QueueEngine
  var streams: [SimStream] = []
  var audit: ScheduleAudit?
  let limits = LimitAudit()
  var reports: [SkillReport] = []
  private(set) var uncommitted = Fifo<[UInt8]>()
  /// nil: it is deposed, and commits nothing.
  private var log: SimLog?
  /// The entries among the engine's effects that the audits have seen.
  private var audited: [[UInt8]] = []
  /// A sleeping engine gets its ticks anyway, and they must have no effect.
  var checksSleep = false
  /// It has one queue, with the number 0.
  private var schedule: QueueSchedule
  private var readFrom: UInt64?
  private var stalledUntil = Instant.zero

  init(
    _ log: SimLog, of name: QueueName = QueueWorld.name, firstLease: UInt64, at now: Now,
    fault: QueueFault?
  ) throws(Fault) {
    self.log = log
    schedule = QueueSchedule(at: now)
    schedule.wake(0)
    engine = QueueEngine(name, firstLease: firstLease, at: now, fault: fault)
    for (sequence, bytes) in log.entries { try engine.replay(bytes, sequence: sequence, at: now) }
    for entry in log.entries.compactMap({ try? QueueEntry(decoding: $0.bytes) }) {
      limits.apply(entry)
    }
    engine.begin(at: now, nextSequence: log.last + 1)
  }

  var isAsleep: Bool { schedule.isAsleep(0) }

  /// Gives a lane a response of its main queue.
  func receiveMain(_ response: QueueResponse, at now: Now) {
    schedule.wake(0)
    engine.receiveMain(response, at: now)
  }

  /// Carries out an operator's command. Returns the rows that it has changed.
  @discardableResult
  func change(_ change: QueueEngine.Change, at now: Now) -> [QueueCall] {
    runAudits(at: now)
    if change == .resume { limits.endThrottle() }
    schedule.wake(0)
    engine.change(change, token: 0, at: now)
    return runAudits(at: now).compactMap(\.call)
  }

  /// Gives the audits the entries of the last input. A lease that has replaced the entry of its request is placed by its number.
  @discardableResult
  private func runAudits(at now: Now) -> [QueueEntry] {
    if engine.effects.isEmpty { return [] }
    let written = engine.effects.compactMap {
      if case .append(let bytes) = $0 { bytes } else { nil }
    }
    let seen = exchange(&audited, with: written)
    var entries = written.dropFirst(seen.count).compactMap { try? QueueEntry(decoding: $0) }
    for (bytes, before) in zip(written, seen) where bytes != before {
      guard let entry = try? QueueEntry(decoding: bytes), let lease = entry.call?.lease else {
        continue
      }
      // A submission is admitted after the leases that make space for it.
      let place = entries.firstIndex {
        guard let row = $0.call else { return false }
        return row.state == .leased
          ? row.lease >= lease : row.state == .waiting || row.state == .uploading
      }
      entries.insert(entry, at: place ?? entries.count)
    }
    for entry in entries {
      limits.receive(entry, isLane: engine.name.lane != nil, at: now)
      if let row = entry.call { audit?.receive(row, at: now) }
    }
    return entries
  }

  func depose(keeping count: Int) {
    for bytes in uncommitted.prefix(count) { _ = log?.append(bytes) }
    log = nil
  }

  func crash() { for stream in streams { stream.isBroken = true } }

  /// Returns a violation.
  func advance(at now: Now, ticks: Bool, isCalm: Bool, _ random: inout SimRandom) -> String? {
    for stream in streams { receive(from: stream, at: now, &random) }
    if !isCalm, random.oneIn(300) {
      stalledUntil = now.monotonic + .milliseconds(Int64(random.below(1_500)))
    }
    if let log, now.monotonic >= stalledUntil, !random.oneIn(3) {
      while !random.oneIn(30), let bytes = uncommitted.pop() {
        schedule.wake(0)
        engine.receiveCommit(sequence: log.append(bytes))
      }
      if let start = readFrom.take() {
        schedule.wake(0)
        let found = log.entries.drop { $0.sequence < start }.prefix(random.within(1...8))
        do throws(Fault) { try engine.receiveRead(Array(found), at: now) } catch {
          return "\(error)"
        }
      }
    }
    if ticks { _ = schedule.tick(at: now) }
    if isAsleep, !(ticks && checksSleep) { return nil }
    if ticks { engine.receiveTick(at: now) }
    runAudits(at: now)
    engine.advance(at: now)
    runAudits(at: now)
    if isAsleep { return engine.effects.isEmpty ? nil : "a queue sleeps although it has work" }
    if let violation = runEffects() { return violation }
    if ticks, let sleep = engine.sleep(at: now) { schedule.put(0, to: sleep) }
    return nil
  }

  private func runEffects() -> String? {
    audited = []
    for effect in exchange(&engine.effects, with: []) {
      switch effect {
      case .append(let bytes): uncommitted.append(bytes)
      case .send(let response, let id), .sendSoon(let response, let id):
        streams.first { $0.id == id }?.responses.append(response)
      case .close(let id, let fault):
        let stream = streams.first { $0.id == id }
        let isExcluded = fault.code == .forbidden && stream?.client.tenant != engine.name.tenant
        if fault.code != .unavailable, !isExcluded { return "a stream is refused: \(fault)" }
        stream?.isBroken = true
        stream?.refusal = fault
      case .read(let start): readFrom = start
      case .trim(let floor): log?.trim(before: floor)
      case .report(let report): reports.append(report)
      case .changed: break
      }
    }
    return limits.violation
  }

  private func receive(from stream: SimStream, at now: Now, _ random: inout SimRandom) {
    if stream.isBroken, random.oneIn(10) {
      schedule.wake(0)
      schedule.detach(stream.id)
      engine.detach(stream.id, at: now)
      runAudits(at: now)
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
    schedule.wake(0)
    if request.kind == .open {
      if request.worker != 0 { schedule.attach(stream.id, session: stream.client.session) }
      engine.attach(
        stream.id, stream.client, request, heartbeat: schedule.heartbeat(of: stream.id), at: now)
    } else {
      engine.receive(request, from: stream.id, at: now)
    }
    runAudits(at: now)
    if request.kind == .throttle {
      let end = now.monotonic + .milliseconds(Int64(request.milliseconds))
      limits.throttle(until: end, isCertain: !stream.isBroken)
    }
  }
}
