// Messages of the program: encrypted in the order in which they were given, several on their way at a time.
extension AgentChannel {
  /// Encrypts and sends at most 4 MiB less a few KiB; returns when the message stands in the relay's log, written or synced as
  /// asked, where members can decrypt it. Waits while no relay answers: the message is then sent as soon as one does, and once.
  /// - Throws: `too_large`, `unconfirmed`, a refused credential and whatever else the relay refuses.
  @discardableResult
  public nonisolated func send(
    _ data: [UInt8], durability: Durability = .written, timeout: Duration? = nil
  ) async throws(AgentError) -> Receipt {
    try await send(.data(data), durability, timeout)
  }

  nonisolated func send(
    _ content: Outgoing.Content, _ durability: Durability = .written, _ timeout: Duration? = nil
  ) async throws(AgentError) -> Receipt {
    let race = Race<Receipt>()
    enqueue(
      Outgoing(content: content, durability: durability, isWanted: { race.isOpen }) { race.end($0) }
    )
    do throws(AgentError) {
      return try await race.result(within: timeout, "sending")
    } catch {
      throw link.explain(error)
    }
  }

  /// Sends like `send`, and does not wait for the relay. Messages go out in the order of these calls and of those of `send`.
  /// With 256 on their way it waits for the first of them. A message that fails does not hold back those behind it; its error
  /// comes from its receipt, or else from `flush` or `close`.
  public nonisolated func post(
    _ data: [UInt8], durability: Durability = .written
  ) async -> PostedMessage {
    await posts.permits.enter()
    let posted = PostedMessage(posts, link)
    enqueue(Outgoing(content: .data(data), durability: durability) { posted.finish($0) })
    return posted
  }

  /// `done` is called once, also when the channel ends. `isWanted`: whether the message is still to be sent when its turn comes.
  package nonisolated func post(
    _ data: [UInt8], _ durability: Durability, isWanted: @escaping @Sendable () -> Bool,
    _ done: @escaping @Sendable (Result<Receipt, AgentError>) -> Void
  ) {
    enqueue(Outgoing(content: .data(data), durability: durability, isWanted: isWanted, done: done))
  }

  /// Waits until the relay has all messages that were posted.
  /// - Throws: the error of a posted message whose receipt nobody has asked for; `timeout`.
  public func flush(timeout: Duration? = nil) async throws(AgentError) {
    takeOutbox()
    if !engine.window.isFlushed {
      try await link.bounded(timeout, "sending posted messages") { () async throws(AgentError) in
        try await self.waitUntilFlushed()
      }
    }
    if let failure = posts.takeFailure() { throw failure }
  }

  private func waitUntilFlushed() async throws(AgentError) {
    try await wait { engine.window.isFlushed }
  }

  /// A `send` has a caller that hears of the close, so the close does not wait for it.
  func flushPosts(_ timeout: Duration) async -> AgentError? {
    if posts.permits.isEmpty { return posts.takeFailure() }
    do throws(AgentError) {
      try await flush(timeout: timeout)
      return nil
    } catch {
      return error
    }
  }

  private nonisolated func enqueue(_ item: Outgoing) {
    if outbox.add(item) { Task { await self.takeOutbox() } }
  }

  private func takeOutbox() {
    let items = outbox.take()
    if !items.isEmpty { step { engine.send(items, at: $0) } }
  }
}
