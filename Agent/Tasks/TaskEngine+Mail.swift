public import Base
internal import Codec
public import P2P
internal import TaskMessages

/// An envelope that waits for its acknowledgement, or for its turn: the envelopes of a task leave one after the other.
struct TaskLetter: Sendable {
  var taskID: String
  var peer: PeerID
  var envelopeID: String
  var envelope: [UInt8]
  /// The receiver learns of the task by it.
  var isTask: Bool
  /// Wall time.
  var queuedAt: Instant

  // Not kept on the disk.
  var tries = 0
  /// Times that a connected peer did not acknowledge it.
  var silences = 0
  /// When it is sent again. Monotonic.
  var dueAt = Instant.distantFuture
}

/// What is known of a peer while it has tasks, mail, or a connection.
struct TaskPeer: Sendable {
  var isConnected = false
  /// Letters whose turn it is, the oldest first.
  var ready: [UInt64] = []
  var underWay: Set<UInt64> = []
  var bytesUnderWay = 0
  /// Letters in all.
  var letters = 0
  /// Open tasks that it has sent, and bytes of them.
  var tasks = 0
  var taskBytes = 0
  /// Bytes of answers since a point in time.
  var answers = (bytes: 0, since: Instant(nanoseconds: .min / 2))
  /// Monotonic.
  var reachedAt = Instant(nanoseconds: .min / 2)
  var reachAt = Instant.distantFuture
  var reachPause = Interval.milliseconds(Limits.taskReachMilliseconds)

  var isIdle: Bool { !isConnected && letters == 0 && tasks == 0 }

  mutating func insertReady(_ number: UInt64) {
    var at = ready.count
    while at > 0, ready[at - 1] > number { at -= 1 }
    ready.insert(number, at: at)
  }
}

extension TaskEngine {
  // MARK: queueing

  /// Puts an envelope at the end of the task's line.
  mutating func post(
    _ payload: AnycastEnvelope.Payload, for record: inout TaskRecord,
    trace: (parent: String, state: String) = ("", ""), at now: Now, into effects: inout TaskEffects
  ) {
    guard let peer = record.peer else { return }
    record.given += 1
    let envelope = AnycastEnvelope(
      envelopeID: makeID(), type: payload.type, timestamp: TaskEngine.timestamp(now),
      payload: payload, traceParent: trace.parent, traceState: trace.state, sequence: record.given)
    var letter = TaskLetter(
      taskID: record.id, peer: peer, envelopeID: envelope.envelopeID, envelope: envelope.encoded(),
      isTask: false, queuedAt: now.wall)
    if case .sendTask = payload { letter.isTask = record.given == 1 }
    lastLetter += 1
    effects.put(RowName.letter(lastLetter), letter.row)
    insert(letter, lastLetter, for: &record)
    pump(peer, at: now, into: &effects)
  }

  /// Takes a letter into the lines of its task and its peer.
  mutating func insert(_ letter: TaskLetter, _ number: UInt64, for record: inout TaskRecord) {
    letters[number] = letter
    letterNumbers[letter.envelopeID] = number
    bytes += letter.envelope.count
    record.letters.append(number)
    peers[letter.peer, default: TaskPeer()].letters += 1
    if record.letters.count == 1 || settings.faults.contains(.unordered) {
      peers[letter.peer]?.insertReady(number)
    }
  }

  /// Sends what may leave, or asks for a connection.
  mutating func pump(_ id: PeerID, at now: Now, into effects: inout TaskEffects) {
    guard var peer = peers[id], peer.letters > 0 else { return }
    defer { peers[id] = peer }
    guard peer.isConnected else {
      let earliest = peer.reachedAt + .milliseconds(Limits.taskReachMilliseconds)
      if earliest <= now.monotonic {
        effects.reach.append(id)
        peer.reachedAt = now.monotonic
        peer.reachAt = min(peer.reachAt, now.monotonic + peer.reachPause)
      } else {
        peer.reachAt = min(peer.reachAt, earliest)
      }
      expect(at: peer.reachAt)
      return
    }
    var sent = 0
    while sent < peer.ready.count, peer.underWay.count < Limits.taskLettersUnderWay,
      let size = letters[peer.ready[sent]]?.envelope.count,
      peer.underWay.isEmpty || peer.bytesUnderWay + size <= Limits.taskBytesUnderWay
    {
      peer.underWay.insert(peer.ready[sent])
      peer.bytesUnderWay += size
      dispatch(peer.ready[sent], at: now, into: &effects)
      sent += 1
    }
    peer.ready.removeFirst(sent)
  }

  private mutating func dispatch(
    _ number: UInt64, at now: Now, into effects: inout TaskEffects
  ) {
    guard var letter = letters[number] else { return }
    letter.dueAt =
      now.monotonic + TaskEngine.pause(after: letter.tries, bytes: letter.envelope.count)
    letter.tries += 1
    expect(at: letter.dueAt)
    letters[number] = letter
    effects.mail.append(TaskMail(peer: letter.peer, envelopes: [letter.envelope]))
  }

  /// Two seconds, doubled for each try up to a minute, and the time that the bytes take on a slow network.
  static func pause(after tries: Int, bytes: Int) -> Interval {
    .milliseconds(
      min(Limits.taskRetryMilliseconds << Int64(min(tries, 16)), Limits.taskRetryMostMilliseconds)
        + Int64(bytes / Limits.taskRetryBytesPerMillisecond))
  }

  // MARK: acknowledgements

  mutating func receiveAck(
    _ envelopeID: String, _ envelope: AnycastEnvelope, from peer: PeerID, at now: Now,
    into effects: inout TaskEffects
  ) {
    guard let number = letterNumbers[envelopeID], let letter = letters[number],
      letter.peer == peer, var record = records[letter.taskID]
    else {
      receiveStreamAck(envelopeID, envelope.sequence, from: peer, at: now, into: &effects)
      return
    }
    if record.dialect == .unknown {
      record.dialect = envelope.sequence > 0 ? .counted : .upstream
      keep(record, into: &effects)
    }
    settle(number, of: &record, into: &effects)
    records[record.id] = record
    pump(peer, at: now, into: &effects)
  }

  /// Takes a letter out of all lines. The next one of its task gets its turn.
  mutating func settle(
    _ number: UInt64, of record: inout TaskRecord, into effects: inout TaskEffects
  ) {
    guard let letter = letters.removeValue(forKey: number) else { return }
    letterNumbers[letter.envelopeID] = nil
    bytes -= letter.envelope.count
    effects.delete(RowName.letter(number))
    let wasFirst = record.letters.first == number
    record.letters.removeAll { $0 == number }
    guard var peer = peers[letter.peer] else { return }
    peer.letters -= 1
    if peer.underWay.remove(number) != nil {
      peer.bytesUnderWay -= letter.envelope.count
    } else {
      peer.ready.removeAll { $0 == number }
    }
    if wasFirst, let next = record.letters.first, !settings.faults.contains(.unordered) {
      peer.insertReady(next)
    }
    peers[letter.peer] = peer
    dropIdle(letter.peer)
  }

  /// Takes back all that the peer has not acknowledged of a task.
  mutating func dropLetters(
    of record: inout TaskRecord, at now: Now, into effects: inout TaskEffects
  ) {
    for number in record.letters.reversed() { settle(number, of: &record, into: &effects) }
    if let peer = record.peer { pump(peer, at: now, into: &effects) }
  }

  mutating func dropIdle(_ peer: PeerID) {
    if peers[peer]?.isIdle == true { peers[peer] = nil }
  }

  // MARK: connections

  /// The peer has a connection; a second one changes nothing.
  public mutating func receiveConnected(
    _ id: PeerID, at now: Now, into effects: inout TaskEffects
  ) {
    if peers[id]?.isConnected == true { return }
    var peer = peers[id] ?? TaskPeer()
    peer.isConnected = true
    peer.reachAt = .distantFuture
    peer.reachPause = .milliseconds(Limits.taskReachMilliseconds)
    peers[id] = peer
    pump(id, at: now, into: &effects)
    resumeSendings(to: id, at: now, into: &effects)
    askForNews(of: id, at: now, into: &effects)
  }

  /// The peer's last connection has ended.
  public mutating func receiveLost(_ id: PeerID, at now: Now, into effects: inout TaskEffects) {
    guard var peer = peers[id], peer.isConnected else { return }
    peer.isConnected = false
    for number in peer.underWay.sorted() { peer.insertReady(number) }
    peer.underWay = []
    peer.bytesUnderWay = 0
    peers[id] = peer
    dropIdle(id)
    pump(id, at: now, into: &effects)
  }

  // MARK: time

  /// Sends again what nobody has acknowledged, and ends what is too old. To be called at `nextTick` or soon after.
  public mutating func receiveTick(at now: Now, into effects: inout TaskEffects) {
    guard now.monotonic >= nextTick else { return }
    nextTick = .distantFuture
    if sweepAt <= now.monotonic {
      sweepAt = now.monotonic + .milliseconds(Limits.taskSweepMilliseconds)
      sweep(at: now, into: &effects)
    }
    let waiting = peers.filter { $0.value.letters > 0 }.keys
    for id in waiting.sorted(by: { $0.bytes.lexicographicallyPrecedes($1.bytes) }) {
      sendAgain(to: id, at: now, into: &effects)
    }
    tickStreams(at: now, into: &effects)
    if !records.isEmpty || !graves.isEmpty { expect(at: sweepAt) }
  }

  private mutating func sendAgain(
    to id: PeerID, at now: Now, into effects: inout TaskEffects
  ) {
    guard let peer = peers[id], peer.letters > 0 else { return }
    if !peer.isConnected {
      if peer.reachAt <= now.monotonic {
        let pause = Interval(nanoseconds: peer.reachPause.nanoseconds * 2)
        peers[id]?.reachPause = min(pause, .milliseconds(Limits.taskReachMostMilliseconds))
        peers[id]?.reachAt = .distantFuture
        pump(id, at: now, into: &effects)
      }
      expect(at: peers[id]?.reachAt ?? .distantFuture)
      return
    }
    for number in peer.underWay.sorted() {
      guard let letter = letters[number] else { continue }
      if letter.dueAt > now.monotonic {
        expect(at: letter.dueAt)
      } else if letter.silences + 1 >= Limits.taskUpstreamTries,
        var record = records[letter.taskID], record.dialect == .upstream
      {
        settle(number, of: &record, into: &effects)
        records[record.id] = record
      } else {
        letters[number]?.silences += 1
        dispatch(number, at: now, into: &effects)
      }
    }
    pump(id, at: now, into: &effects)
  }

  /// Ends letters and tasks that are too old, and forgets what nobody needs.
  private mutating func sweep(at now: Now, into effects: inout TaskEffects) {
    let old = letters.filter { $0.value.queuedAt + settings.letterLife < now.wall }
    for number in old.keys.sorted() {
      guard let letter = letters[number], var record = records[letter.taskID] else { continue }
      counts.expired += 1
      if record.role == .sent, !record.isEnded {
        dropLetters(of: &record, at: now, into: &effects)
        let reason = "the peer was not reached in \(settings.letterLife.wholeSeconds) seconds"
        apply(&record, .failed, TaskEngine.note(reason), at: now, into: &effects)
      } else {
        settle(number, of: &record, into: &effects)
      }
      records[record.id] = record
    }
    let silent = records.values.filter { record in
      let life = record.place > 0 ? settings.letterLife : .seconds(Limits.taskSilentSeconds)
      return !record.isEnded && record.changedAt + life < now.wall
    }
    for id in silent.map(\.id).sorted() {
      let waits = records[id]?.place ?? 0 > 0
      giveUp(
        id, waits ? "no agent has taken the task" : "nobody has spoken of the task", at: now,
        into: &effects)
    }
    endAlone(at: now, into: &effects)
    forgetEnded(at: now, into: &effects)
    forgetGraves(at: now, into: &effects)
    forgetStreams(at: now)
  }
}

extension AnycastEnvelope.Payload {
  var type: AnycastEnvelopeType {
    switch self {
    case .sendTask: .sendTask
    case .taskStatusUpdate: .taskStatusUpdate
    case .taskComplete: .taskComplete
    case .taskFail: .taskFail
    case .taskCancel: .taskCancel
    case .getTask: .getTask
    case .getTaskResponse: .getTaskResponse
    case .ack: .ack
    case .streamStart: .streamStart
    case .streamChunk: .streamChunk
    case .streamEnd: .streamEnd
    }
  }
}
