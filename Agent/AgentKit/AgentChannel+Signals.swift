internal import class Report.Lock

// Signals between agents of this kit: how far they have read, that they leave, that the channel is over.
extension AgentChannel {
  // MARK: for programs

  /// How many members have read past a message, as far as they tell: at most some seconds late in large channels.
  public func readers(of receipt: Receipt) -> Readers {
    let others = engine.group.seats.filter { $0.leaf != engine.group.ownLeaf }
    let reported = others.compactMap { engine.store.positions[$0.name] }
    return Readers(
      read: reported.count { $0 >= receipt.sequence }, telling: reported.count, others: others.count
    )
  }

  /// Waits until so many members have read past a message.
  /// - Throws: `bad_request` when there is no timeout and the channel has fewer other members.
  @discardableResult
  public func waitForReaders(
    _ count: Int = 1, of receipt: Receipt, timeout: Duration? = .seconds(60)
  ) async throws(AgentError) -> Readers {
    try await link.bounded(timeout, "waiting for readers") { () async throws(AgentError) in
      try await self.waitForReadersNow(count, of: receipt, isBounded: timeout != nil)
    }
  }

  private func waitForReadersNow(
    _ count: Int, of receipt: Receipt, isBounded: Bool
  ) async throws(AgentError) -> Readers {
    try await wait { () throws(AgentError) in
      let readers = readers(of: receipt)
      if readers.others < count, !isBounded, isRunning {
        throw AgentError(
          .runtime, "bad_request",
          "\(count) readers cannot come: \(name) has \(readers.others) other members")
      }
      return readers.read >= count
    }
    return readers(of: receipt)
  }

  /// Leaves for good: this agent reads nothing more, its keys and unread messages are deleted, and a running member takes it out
  /// of the group. Members of skytale-sdk do not do that: where only they are left, its place stays. A channel that has ended for
  /// this agent is forgotten, so that `create` can begin a new one.
  public func leave(timeout: Duration? = .seconds(30)) async throws(AgentError) {
    try await link.bounded(timeout, "leaving \(name)") { () async throws(AgentError) in
      try await self.leaveNow()
    }
  }

  private func leaveNow() async throws(AgentError) {
    if isClosed { throw AgentError.closed }
    if fault == nil {
      try await catchUp()
      if engine.group.isAlone { await releaseName() } else { try await askToBeRemoved() }
      if isClosed { throw AgentError.closed }
      if Task.isCancelled { throw AgentError.cancelled }
    }
    step { _ in engine.close(isHandled: false) }
    try engine.store.delete()
  }

  private func askToBeRemoved() async throws(AgentError) {
    do throws(AgentError) {
      _ = try await change(.markLeaving)
    } catch {
      // An admin removes a member on its signal alone.
      if error.code != "commit_blocked" { throw error }
    }
    _ = try await send(.signal(.leave))
  }

  /// Ends the channel for all members: each gets the messages up to here and then `channel_closed`, and sends no more. Members
  /// whose agents do not know how to close are removed, so that nobody reads what they send.
  /// - Throws: `not_admin`.
  public func closeForAll(timeout: Duration? = .seconds(30)) async throws(AgentError) {
    try await link.bounded(timeout, "closing \(name) for all") { () async throws(AgentError) in
      try await self.flush()
      while try await self.change(.removeSignalless) != nil {}
      do throws(AgentError) {
        _ = try await self.send(.signal(.close))
        await self.releaseName()
      } catch {
        // Another member was first.
        if error.code != "channel_closed" { throw error }
      }
    }
  }

  /// Lets an agent of any name create the channel again. A guest's key cannot, and the next creator then needs `replacing`.
  private func releaseName() async {
    let api = link.api
    let name = localName
    try? await within(AgentLimits.farewell, "releasing") { () async throws(AgentError) in
      try await api.release(name)
    }
  }

  // MARK: in the background

  /// Tells from time to time how far the program has read, while somebody listens.
  func reportReading() async {
    guard let reading else { return }
    var reported: UInt64 = 0
    if engine.inbox.isEmpty, engine.group.cursor > 0 { reading.note(engine.group.cursor) }
    for await _ in reading.changes {
      try? await Task.sleep(for: AgentLimits.readingDelay)
      guard isRunning else { return }
      let place = reading.take()
      let seats = engine.group.seats
      if place == reported || !isHeard(seats) { continue }
      if (try? await send(.signal(.read(through: place)))) == nil {
        // The next message that is read brings another try.
        try? await Task.sleep(for: AgentLimits.shortestRest)
        continue
      }
      reported = place
      try? await Task.sleep(for: .seconds(max(1, seats.count / AgentLimits.membersASecond)))
    }
  }

  /// Whether another member understands signals. A seat from before there were any says nothing of it: its agent begins.
  private func isHeard(_ seats: [ChannelGroup.Seat]) -> Bool {
    seats.contains { seat in
      seat.leaf == engine.group.ownLeaf
        ? !seat.knowsSignals && seats.count > 1
        : seat.knowsSignals || engine.store.positions[seat.name] != nil
    }
  }

  /// Removes members that have left. Members take turns, the lowest seat first, so that one commit does it.
  func removeLeavers() async {
    await retrying("cannot remove members that left \(name)") { () throws(AgentError) in
      let seats = engine.group.seats
      let leavers = engine.store.leavers
      let others = seats.filter { $0.leaf != engine.group.ownLeaf }
      guard others.contains(where: { engine.group.mayRemove($0, leavers: leavers) }) else {
        engine.store.setLeavers([])
        return true
      }
      let able = seats.filter { $0.knowsSignals && !leavers.contains($0.key) }
      let turn = able.firstIndex { $0.leaf == engine.group.ownLeaf } ?? able.count
      try? await Task.sleep(for: AgentLimits.removalTurn * min(turn, AgentLimits.removalTurns))
      _ = try await change(.removeLeavers)
      return false
    }
  }
}

/// How far a program has read, for the one that tells others.
final class ReadingMark: Sendable {
  private let latest = Lock<(place: UInt64, isNew: Bool)>((0, false))
  /// Has an element when the mark has moved since `take`.
  let changes: AsyncStream<Void>
  private let bell: AsyncStream<Void>.Continuation

  init() {
    (changes, bell) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
  }

  func take() -> UInt64 {
    latest.withLock { latest in
      latest.isNew = false
      return latest.place
    }
  }

  func note(_ place: UInt64) {
    let wasNew = latest.withLock { latest in
      defer { latest = (place, true) }
      return latest.isNew
    }
    if !wasNew { bell.yield() }
  }

  func end() { bell.finish() }
}
