internal import AgentStore
internal import Base
internal import BaseCrypto
internal import ChannelMessages
internal import Codec
internal import MLS

/// Changes that the log brought since the state was kept. They go to the disk together with it: an agent that reads on after a
/// restart has everything before its place.
struct Brought {
  var changes: [AgentStore.Change] = []
  var messages: [AgentMessage] = []
  var hasNewKeys = false
  var hasPositions = false
  var hasWelcomes = false
  /// Entries that changed nothing: they may be read again.
  var passed = 0
  var isWorthKeeping: Bool {
    !changes.isEmpty || !messages.isEmpty || hasNewKeys || passed > 1_000
  }
}

// Reading the channel's log.
extension AgentChannel {
  /// When it throws, nothing is lost: the next call keeps the same and more.
  func keep(
    with changes: [AgentStore.Change] = [], synced: Bool = true
  ) throws(AgentError) {
    let new = brought
    let isSynced = synced || new.hasNewKeys
    var all = new.changes + changes
    if new.hasPositions { all.append(ChannelNotes.put(positions: positions, name)) }
    all += inbox.changes(adding: new.messages) + ChannelNotes.put(engine, name)
    try withStore { () throws(Fault) in try store.write(all, synced: isSynced) }
    brought = Brought()
    hasWelcomes = hasWelcomes || new.hasWelcomes
    engine.receiveKept(synced: isSynced)
    if new.hasNewKeys { store.forgetOld() }
    inbox.append(new.messages)
  }

  func readOn() async {
    var pause = Duration.milliseconds(100)
    while !isClosed {
      let moves = link.moves
      do throws(AgentError) {
        try take()
        try await catchUp()
        pause = .milliseconds(100)
        try await read(follow: true)
      } catch {
        if error.kind == .auth { await link.dropToken() }
        if fault != nil, !brought.isWorthKeeping { return }
      }
      if isClosed { return }
      await link.rest(pause, begunAt: moves)
      pause = min(pause * 2, .seconds(10))
    }
  }

  private func catchUp() async throws(AgentError) {
    try await read(follow: false)
    if engine.isCaughtUp { return }
    engine.receiveCaughtUp()
    if let left = engine.pending { resend(left) }
    wake()
  }

  /// A commit of an earlier run: it is in the log, was overtaken, or never arrived.
  private func resend(_ commit: PendingCommit) {
    if commit.epoch != engine.epoch {
      engine.dropPending()
      return
    }
    Task { _ = try? await self.settle(commit) }
  }

  private func read(follow: Bool) async throws(AgentError) {
    var request = ReadRequest()
    request.channel = name
    request.fromSequence = engine.cursor + 1
    request.follow = follow
    let feed = try await link.read(request)
    defer { feed.cancel() }
    while let batch = try await feed.next() {
      if isClosed { return }
      try receive(batch)
    }
  }

  private func receive(_ batch: [[UInt8]]) throws(AgentError) {
    engine.receiveTime(Wall.seconds)
    for bytes in batch where fault == nil {
      guard let response = try? ReadResponse(decoding: bytes) else { continue }
      if response.producerID == publisher.producer, response.mlsKind == .application {
        engine.receiveOwnMessage(at: response.sequence)
        brought.passed += 1
        continue
      }
      let entry = LogEntry(
        sequence: response.sequence, payload: response.payload, producer: response.producerID,
        number: response.producerSequence, voids: response.voidCommit)
      let signal = entry.sequence > engine.cursor ? SealedSignal(entry.payload) : nil
      if let ending = receive(engine.receive(entry)) ?? signal.flatMap({ receive($0) }) {
        fault = ending
        brought.changes.append(ChannelNotes.put(ending: ending, name))
      }
    }
    try take()
  }

  /// Keeps what the log brought, and gives it to those that wait.
  private func take() throws(AgentError) {
    if brought.isWorthKeeping { try keep(synced: false) }
    if let fault { inbox.end(fault) }
    wake()
    if let fault { throw fault }
  }

  /// Why nothing can be read any more; nil: the channel goes on.
  private func receive(_ event: ChannelEvent) -> AgentError? {
    switch event {
    case .message(let message):
      brought.messages.append(message)
    case .accepted(let commit):
      brought.hasNewKeys = true
      accepted.insert(commit.hash)
      brought.changes.append(.delete(.pending, name))
      for (request, welcome) in commit.welcomes where !["", PendingCommit.relay].contains(request) {
        brought.changes.append(
          .put(.pending, ChannelNotes.welcomes(name) + request, Secret(welcome)))
        brought.hasWelcomes = true
      }
    case .overtaken:
      brought.hasNewKeys = true
      brought.changes.append(.delete(.pending, name))
    case .members: brought.hasNewKeys = true
    case .removed:
      brought.hasNewKeys = true
      return .notMember(name)
    case .outdated: return .outdated(name, store.directory)
    case .replaced: return .replaced(name)
    case .voided: return .voided(name)
    case .ignored: brought.passed += 1
    }
    return nil
  }
}
