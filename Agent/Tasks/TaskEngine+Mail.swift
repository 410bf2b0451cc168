public import Base
internal import Codec
public import P2P
internal import TaskMessages

/// An envelope that waits for its acknowledgement, or for its turn: the envelopes of a task leave one after the other.
struct TaskLetter: Sendable {
  /// Empty for a detached letter: one to a task's former worker, which is in no task's line.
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
  /// Since when a connection is needed and there is none. Monotonic.
  var lostAt: Instant?
  /// Bytes of answers since a point in time.
  var answers = (bytes: 0, since: Instant(nanoseconds: .min / 2))
  /// Monotonic.
  var reachedAt = Instant(nanoseconds: .min / 2)
  var reachAt = Instant.distantFuture
  var reachPause = Interval.milliseconds(Limits.taskReachMilliseconds)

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
    trace: (parent: String, state: String) = ("", ""), isDetached: Bool = false, at now: Now,
    into effects: inout TaskEffects
  ) {
    guard let peer = record.peer else { return }
    record.given += 1
    let envelope = AnycastEnvelope(
      envelopeID: makeID(at: now), type: payload.type, timestamp: TaskEngine.timestamp(now),
      payload: payload, traceParent: trace.parent, traceState: trace.state, sequence: record.given,
      attempt: record.attempt)
    var letter = TaskLetter(
      taskID: isDetached ? "" : record.id, peer: peer, envelopeID: envelope.envelopeID,
      envelope: envelope.encoded(),
      isTask: false, queuedAt: now.wall)
    if case .sendTask = payload { letter.isTask = record.given == 1 }
    lastLetter += 1
    effects.put(RowName.letter(lastLetter), letter.row)
    if !isDetached { record.letters.append(lastLetter) }
    insert(letter, lastLetter, isFirst: isDetached || record.letters.count == 1)
    pump(peer, at: now, into: &effects)
  }

  /// Takes a letter into its peer's line. `isFirst`: no letter of its task is before it.
  mutating func insert(_ letter: TaskLetter, _ number: UInt64, isFirst: Bool) {
    letters[number] = letter
    letterNumbers[letter.envelopeID] = number
    bytes += letter.envelope.count
    peers[letter.peer, default: TaskPeer()].letters += 1
    if isFirst || settings.faults.contains(.unordered) { peers[letter.peer]?.insertReady(number) }
  }

  /// The letter by which the worker learns of a sent task, until it is acknowledged.
  func taskLetter(of record: TaskRecord) -> TaskLetter? {
    record.letters.first.flatMap { letters[$0] }.flatMap { $0.isTask ? $0 : nil }
  }

  /// Whether there is mail for the peer, or an open task with it: after a restart or a move, only this daemon may know the
  /// other's address.
  private func needsConnection(to id: PeerID) -> Bool {
    peers[id]?.letters ?? 0 > 0
      || open.hasTasks(with: id) && !settings.faults.contains(.noReconnect)
  }

  /// Whether a connection to the peer has been needed for so long, and there was none.
  func isUnreached(_ id: PeerID?, for interval: Interval, at now: Now) -> Bool {
    id.flatMap { peers[$0]?.lostAt }.map { $0 + interval <= now.monotonic } ?? false
  }

  /// Sends what may leave, or asks for a connection.
  mutating func pump(_ id: PeerID, at now: Now, into effects: inout TaskEffects) {
    guard needsConnection(to: id) else { return }
    var peer = peers.removeValue(forKey: id) ?? TaskPeer()
    defer { peers[id] = peer }
    guard peer.isConnected else {
      peer.lostAt = peer.lostAt ?? now.monotonic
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
    guard let number = letterNumbers[envelopeID], let letter = letters[number], letter.peer == peer
    else {
      receiveStreamAck(envelopeID, envelope.sequence, from: peer, at: now, into: &effects)
      return
    }
    if var record = records[letter.taskID], record.dialect == .unknown {
      record.dialect = envelope.sequence > 0 ? .counted : .upstream
      keep(record, into: &effects)
      records[record.id] = record
    }
    dequeueLetter(number, into: &effects)
    pump(peer, at: now, into: &effects)
  }

  /// Takes a letter out of all lines. The next one of its task gets its turn.
  private mutating func dequeueLetter(_ number: UInt64, into effects: inout TaskEffects) {
    guard var record = letters[number].flatMap({ records[$0.taskID] }) else {
      return remove(number, next: nil, into: &effects)
    }
    dequeueLetter(number, of: &record, into: &effects)
    records[record.id] = record
  }

  /// The same for a record that the caller stores.
  mutating func dequeueLetter(
    _ number: UInt64, of record: inout TaskRecord, into effects: inout TaskEffects
  ) {
    let wasFirst = record.letters.first == number
    record.letters.removeAll { $0 == number }
    let isOrdered = !settings.faults.contains(.unordered)
    remove(number, next: wasFirst && isOrdered ? record.letters.first : nil, into: &effects)
  }

  private mutating func remove(_ number: UInt64, next: UInt64?, into effects: inout TaskEffects) {
    guard let letter = letters.removeValue(forKey: number) else { return }
    letterNumbers[letter.envelopeID] = nil
    bytes -= letter.envelope.count
    effects.delete(RowName.letter(number))
    guard var peer = peers.removeValue(forKey: letter.peer) else { return }
    peer.letters -= 1
    if peer.underWay.remove(number) != nil {
      peer.bytesUnderWay -= letter.envelope.count
    } else {
      peer.ready.removeAll { $0 == number }
    }
    if let next { peer.insertReady(next) }
    peers[letter.peer] = peer
    dropIdle(letter.peer)
  }

  /// Takes back all that the peer has not acknowledged of a task.
  mutating func dropLetters(
    of record: inout TaskRecord, at now: Now, into effects: inout TaskEffects
  ) {
    for number in record.letters.reversed() { dequeueLetter(number, of: &record, into: &effects) }
    if let peer = record.peer { pump(peer, at: now, into: &effects) }
  }

  mutating func dropIdle(_ peer: PeerID) {
    if peers[peer]?.isConnected == false, !needsConnection(to: peer) { peers[peer] = nil }
  }

  // MARK: connections

  /// The peer has a connection; a second one changes nothing.
  public mutating func receiveConnected(
    _ id: PeerID, at now: Now, into effects: inout TaskEffects
  ) {
    if peers[id]?.isConnected == true { return }
    var peer = peers[id] ?? TaskPeer()
    peer.isConnected = true
    peer.lostAt = nil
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

  /// This machine has other addresses: peers that were not reached are dialled again without the pause.
  public mutating func receiveAddressChange(at now: Now, into effects: inout TaskEffects) {
    for id in neededPeers where peers[id]?.isConnected == false {
      peers[id]?.reachPause = .milliseconds(Limits.taskReachMilliseconds)
      pump(id, at: now, into: &effects)
    }
  }

  private var neededPeers: [PeerID] {
    peers.keys.filter(needsConnection).sorted { $0.bytes.lexicographicallyPrecedes($1.bytes) }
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
    if let end = resubscribeBy, end <= now.monotonic {
      resubscribeBy = nil
      assignWaiting(at: now, into: &effects)
    }
    expect(at: resubscribeBy ?? .distantFuture)
    for id in neededPeers { sendAgain(to: id, at: now, into: &effects) }
    searchWorkers(at: now, into: &effects)
    tickStreams(at: now, into: &effects)
    if !records.isEmpty || !graves.isEmpty || !letters.isEmpty { expect(at: sweepAt) }
  }

  private mutating func sendAgain(
    to id: PeerID, at now: Now, into effects: inout TaskEffects
  ) {
    guard let peer = peers[id] else { return }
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
        letter.taskID.isEmpty || records[letter.taskID]?.dialect == .upstream
      {
        dequeueLetter(number, into: &effects)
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
      guard let letter = letters[number] else { continue }
      counts.expired += 1
      if var record = records[letter.taskID], record.role == .sent, !record.isEnded {
        dropLetters(of: &record, at: now, into: &effects)
        apply(&record, .failed, TaskEngine.note(unreachedReason), at: now, into: &effects)
        records[record.id] = record
      } else {
        dequeueLetter(number, into: &effects)
      }
    }
    failOverdue(at: now, into: &effects)
    forgetLingering(at: now, into: &effects)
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
