internal import Base

internal import class Report.Lock

/// The Swift API's hub, and who waits for the events of each handle.
final class CallRouter: Sendable {
  /// A watcher sees each event of a handle before its reader does, under the router's lock.
  typealias Watcher = @Sendable (SkillEvent) -> Void

  private struct State {
    var last: Int64 = 0
    var lines: [Int64: AsyncStream<SkillEvent>.Continuation] = [:]
    var watchers: [Int64: Watcher] = [:]
    /// The events of leases that their workers have not opened yet.
    var leases: [Int64: AsyncStream<SkillEvent>] = [:]
    var runners: [ObjectIdentifier: SkillRunner] = [:]
    var isClosed = false
  }
  private let state = Lock(State())
  private let serving = WaitGroup()
  private let made = Lock<SkillHub?>(nil)
  var hub: SkillHub { made.withLock { $0! } }

  init(_ context: SkillContext) {
    made.withLock { $0 = SkillHub(context) { [weak self] in self?.receive($1, for: $0) } }
  }

  func receive(_ event: SkillEvent, for handle: Int64) {
    if case .heartbeat = event {
      // The task runs only if handlers have left a thread of the pool unblocked.
      Task.detached { [hub] in hub.noteProgramRuns() }
      return
    }
    state.withLock { state in
      if case .call(let lease, _) = event {
        let line = AsyncStream.makeStream(of: SkillEvent.self)
        state.leases[lease] = line.stream
        state.lines[lease] = line.continuation
      }
      state.watchers[handle]?(event)
      state.lines[handle]?.yield(event)
    }
  }

  /// Gives a call up, and has its reader throw the error.
  func fail(_ handle: Int64, with error: AgentError) {
    receive(.failed(error), for: handle)
    hub.send([(handle, .end(after: .zero))])
  }

  func begin(_ command: SkillCommand, watcher: Watcher? = nil) -> CallLine {
    let (stream, continuation) = AsyncStream.makeStream(of: SkillEvent.self)
    let handle = state.withLock { state in
      state.last += 1
      state.lines[state.last] = continuation
      if let watcher { state.watchers[state.last] = watcher }
      if state.isClosed { continuation.yield(.failed(.agentClosed)) }
      return state.last
    }
    hub.send([(handle, command)])
    return CallLine(handle, stream, self)
  }

  func open(lease: Int64) -> CallLine? {
    state.withLock { $0.leases.removeValue(forKey: lease) }.map { CallLine(lease, $0, self) }
  }

  func forget(_ handle: Int64) {
    state.withLock { state in
      state.lines[handle] = nil
      if !state.watchers.isEmpty { state.watchers[handle] = nil }
    }
  }

  func add(_ runner: SkillRunner) {
    serving.enter()
    state.withLock { $0.runners[ObjectIdentifier(runner)] = runner }
  }

  func remove(_ runner: SkillRunner) {
    // The runner is released outside the lock, which its line takes.
    _ = state.withLock { $0.runners.removeValue(forKey: ObjectIdentifier(runner)) }
    serving.leave()
  }

  /// Stops all workers, and waits for their handlers and stop hooks.
  func drain(grace: Duration) async {
    for runner in state.withLock({ Array($0.runners.values) }) { runner.stop(after: grace) }
    // A handler or a hook would wait for itself.
    if SkillRunner.currentRouter === self { return }
    // In a task of its own, because a program often shuts down in a cancelled one.
    _ = await Task { await serving.wait(within: SkillRunner.longestStop(grace: grace)) }.value
  }

  /// After the hub has closed.
  func close() {
    state.withLock { state in
      state.isClosed = true
      for line in state.lines.values { line.yield(.failed(.agentClosed)) }
    }
  }
}

/// One handle of a hub: splits payloads into pieces within the window, and joins those that come. It ends the handle when it is
/// released. SAFETY: one task at a time uses it.
final class CallLine: @unchecked Sendable {
  let handle: Int64
  private let router: CallRouter
  private var events: AsyncStream<SkillEvent>.Iterator
  /// Events that came while a piece waited for its turn.
  private var backlog = Fifo<SkillEvent>()
  private var unstored = Fifo<Int>()
  private var unstoredBytes = 0
  private(set) var hasAll = false
  /// The id of a call whose result has begun.
  private(set) var callID: String?
  /// The latest piece belongs to a stream of parts.
  private var isStreamed = false
  /// `receive` has dropped a partial result: the parts before it are void too.
  private var hasRestarted = false
  /// The start of a payload whose attempt has ended, while a later attempt asks a question.
  private var partial: [UInt8] = []
  /// The error that has ended the handle. No event follows it, so every later wait throws it again.
  private var failure: AgentError?
  /// Without an answerer, the reader sees questions or skips them.
  var answerer: Answerer?
  /// Without an answerer, a question ends the reading, and is then in `climbingQuestion`.
  var passesQuestionsUp: Bool = false
  private(set) var climbingQuestion: Question?
  private var answering: Task<Void, Never>?
  /// The newest state of a lease's call.
  var state: Payload?
  private var unconfirmedStates: Int = 0

  fileprivate init(_ handle: Int64, _ events: AsyncStream<SkillEvent>, _ router: CallRouter) {
    self.handle = handle
    self.events = events.makeAsyncIterator()
    self.router = router
  }

  deinit {
    answering?.cancel()
    router.forget(handle)
    send(.end(after: .zero))
  }

  func send(_ command: SkillCommand) { router.hub.send([(handle, command)]) }

  /// The next event other than `stored` and `saved`. Throws `failed`, and `cancelled`.
  func next() async throws(AgentError) -> SkillEvent {
    while backlog.isEmpty { try await wait() }
    return backlog.pop()!
  }

  private func wait() async throws(AgentError) {
    if let failure { throw failure }
    switch await events.next() ?? .failed(.cancelled) {
    case .failed(let error):
      failure = error
      answering?.cancel()
      throw error
    case .saved: unconfirmedStates -= 1
    case .stored(let pieces): for _ in 0..<pieces { unstoredBytes -= unstored.pop() ?? 0 }
    case let event: backlog.append(event)
    }
  }

  /// `payload` nil: only the end.
  func send(_ payload: Payload?, isStreamed: Bool = false, isLast: Bool) async throws(AgentError) {
    var rest = payload?.data[...] ?? []
    repeat {
      while unstoredBytes > Limits.queueCallWindow {
        // A result, or the word that the call is stored, needs no further request.
        if handle > 0, !backlog.isEmpty { return }
        try await wait()
      }
      let data = Array(rest.prefix(Limits.queuePieceBytes))
      rest = rest.dropFirst(data.count)
      let form =
        (payload?.kind.rawValue ?? 0) | (isStreamed ? Piece.streamed : 0)
        | (rest.isEmpty ? 0 : Piece.continued)
      unstored.append(data.count + Limits.queuePieceCost)
      unstoredBytes += data.count + Limits.queuePieceCost
      send(.add(Piece(form: form, data: data, isLast: isLast && rest.isEmpty)))
    } while !rest.isEmpty
  }

  /// Returns once the state is durable.
  func save(_ state: Payload?) async throws(AgentError) {
    self.state = state
    unconfirmedStates += 1
    send(.save(state))
    while unconfirmedStates > 0 { try await wait() }
  }

  /// Discards parts until the next question; nil: the result has ended.
  func skipToQuestion() async throws(AgentError) -> Question? {
    while let event = try await receiveEvent(splitAbove: Limits.queuePieceBytes) {
      if case .question(let question) = event { return question }
    }
    return nil
  }

  /// Reads a whole result, and joins its parts.
  func collect() async throws(AgentError) -> Payload {
    var whole: Payload?
    while let part = try await receive(splitAbove: .max) {
      if exchange(&hasRestarted, with: false) || whole == nil {
        whole = part
      } else {
        whole!.data += part.data
      }
    }
    return hasRestarted ? Payload([]) : whole ?? Payload([])
  }

  /// Reads all parts of a request or a result. Throws `too_large` if they take more than `most` bytes of memory.
  func collectParts(most: Int = .max) async throws(AgentError) -> CallParts {
    let partOverheadBytes = 64
    var parts: [Payload] = []
    var held = 0
    while let part = try await receive(splitAbove: .max, most: most, held: held) {
      if exchange(&hasRestarted, with: false) { parts = [] }
      parts.append(part)
      held += part.data.count + partOverheadBytes
    }
    return CallParts(parts: hasRestarted ? [] : parts, isStreamed: isStreamed, callID: callID)
  }

  /// Makes a request that was read to its end readable once more, as one payload.
  func putBack(_ request: Payload) {
    backlog.append(.piece(Piece(form: request.kind.rawValue, data: request.data, isLast: true)))
    hasAll = false
  }

  /// The next payload; nil: there are no more. Bytes beyond `splitAbove` come in several payloads. `held` bytes of earlier
  /// payloads count against `most`.
  func receive(splitAbove: Int, most: Int = .max, held: Int = 0) async throws(AgentError)
    -> Payload?
  {
    while let event = try await receiveEvent(splitAbove: splitAbove, most: most, held: held) {
      switch event {
      case .part(let payload, _): return payload
      case .restart: hasRestarted = true
      case .question(let question):
        callID = question.callID
        if passesQuestionsUp, answerer == nil {
          climbingQuestion = question
          throw .cancelled
        }
        answering = answerer?.start(question, of: handle, in: router)
      }
    }
    return nil
  }

  /// Like `receive`, with restarts and questions. Cursors are empty unless the call has the mode `events`.
  func receiveEvent(splitAbove: Int, most: Int = .max, held: Int = 0) async throws(AgentError)
    -> CallEvent?
  {
    var data: [UInt8] = exchange(&partial, with: [])
    while !hasAll {
      let event = try await next()
      answering.take()?.cancel()
      if case .restart = event { return .restart }
      if case .question(let question) = event {
        partial = data
        return .question(question)
      }
      guard case .piece(let piece, let id, let cursor) = event else { continue }
      callID = callID ?? id
      isStreamed = piece.form & Piece.streamed != 0
      if piece.isLast { hasAll = true } else { send(.take) }
      guard let kind = Payload.Kind(rawValue: piece.form & Piece.kindBits) else { continue }
      data += piece.data
      guard held + data.count <= most else {
        throw AgentError(.runtime, "too_large", "the request has more than \(most) bytes")
      }
      if piece.form & Piece.continued == 0 || kind == .bytes && data.count >= splitAbove {
        return .part(Payload(data, kind: kind), cursor: cursor ?? "")
      }
    }
    return nil
  }
}
